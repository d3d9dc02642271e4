package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// Problem is an error that is the answer to a request, not a failure of the console.
type Problem struct {
	Status      int
	Title, Text string
}

func (p *Problem) Error() string { return p.Title + " " + p.Text }

// ErrBusy is returned if the console is at one of its limits.
var ErrBusy = &Problem{http.StatusServiceUnavailable, "The console is busy. Nothing was done.", "It does only a few things at once, to spare the database. Try again in a moment."}

// BadRequest returns a Problem with the status 400.
func BadRequest(format string, args ...any) error {
	return &Problem{http.StatusBadRequest, "Something in this request is wrong.", fmt.Sprintf(format, args...)}
}

// WrongValue returns the error for a parameter whose value a person can correct.
func WrongValue(name, value, advice string) error {
	return admin.FieldError{Name: name, Err: action.Inputf("%s %q: %s", name, value, advice)}
}

// NotFound returns a Problem with the status 404.
func NotFound(format string, args ...any) error {
	return &Problem{http.StatusNotFound, "Nothing is here.", fmt.Sprintf(format, args...)}
}

// Forbidden returns a Problem with the status 403.
func Forbidden(title, format string, args ...any) error {
	return &Problem{http.StatusForbidden, title, fmt.Sprintf(format, args...)}
}

// Remedy returns what to do about an error, or "".
func Remedy(err error) string {
	if pgerr.Is(err, "57014") || errors.Is(err, context.DeadlineExceeded) {
		return "The query took too long. Try again, or raise the setting http.console.query_timeout. " +
			"If the page has a filter, you can also narrow that."
	}
	return pgerr.Fix(err)
}

// NotDone returns the error of a preview or an act as an answer.
func NotDone(title string, err error) error {
	if _, wrong := errors.AsType[action.InputError](err); wrong || errors.Is(err, ErrBusy) {
		return err
	}
	return &Problem{http.StatusConflict, title, strings.TrimSpace(Capital(pgerr.Text(err)) + ". " + Capital(pgerr.Fix(err)))}
}
