package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/machine"
)

// problem is an error that is the answer to a request, not a failure of the console.
type problem struct {
	status      int
	Title, Text string
}

func (p *problem) Error() string { return p.Title + " " + p.Text }

// failure is what the page of any other error shows.
type failure struct {
	Err               error
	Down, Unreachable bool
	Seen              *machine.Glance
}

// errBusy is returned if the console is at one of its limits.
var errBusy = &problem{http.StatusServiceUnavailable, "The console is busy. Nothing was done.", "It does only a few things at once, to spare the database. Try again in a moment."}

func badRequest(format string, args ...any) error {
	return &problem{http.StatusBadRequest, "This can't be done as it was asked for.", fmt.Sprintf(format, args...)}
}

func notFound(format string, args ...any) error {
	return &problem{http.StatusNotFound, "Nothing is here.", fmt.Sprintf(format, args...)}
}

func forbidden(title, format string, args ...any) error {
	return &problem{http.StatusForbidden, title, fmt.Sprintf(format, args...)}
}

// remedy returns what to do about an error, or "".
func remedy(err error) string {
	if pgerr.Is(err, "57014") || errors.Is(err, context.DeadlineExceeded) {
		return "It took too long. Try again, ask for less, or raise http.console.query_timeout."
	}
	return pgerr.Fix(err)
}

// notDone returns the error of a preview or an act as an answer.
func notDone(title string, err error) error {
	if _, wrong := errors.AsType[admin.InputError](err); wrong || errors.Is(err, errBusy) {
		return err
	}
	return &problem{http.StatusConflict, title, strings.TrimSpace(capital(pgerr.Text(err)) + ". " + capital(pgerr.Fix(err)))}
}
