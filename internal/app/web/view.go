package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// View is what a page has read.
type View struct {
	Template string // defaults to the route's
	Nav      string // defaults to the route's entry of the menu
	Title    string // defaults to Nav
	Data     any    // what its templates get
	Status   int    // 0: 200

	// Live names a template that is sent again when it changes, and fills the element that has its name as id. All who
	// have the same role share it, so it holds nothing of one person's.
	Live string
	// Partly says that the page also has figures outside of Live, so that it isn't called live.
	Partly bool
	// Watch is the address that is read for it, without the base path. Defaults to the page's own.
	Watch string
	// Busy says that the page shows progress: without JavaScript, it loads itself again.
	Busy bool

	// Wrong is set by Refuse.
	Wrong *admin.FieldError

	Redirect string // instead of a page: the address to go to
	// Write writes, instead of a page, the download that the end of the path names.
	Write func(context.Context, io.Writer) error
}

// Refuse answers wrong input with the page's template "filters" alone, so that a person can correct the value. It
// returns any other error.
func (v *View) Refuse(err error) (*View, error) {
	if _, wrong := errors.AsType[action.InputError](err); !wrong {
		return nil, err
	}
	field, _ := errors.AsType[admin.FieldError](err)
	v.Wrong = &admin.FieldError{Name: field.Name, Err: err}
	v.Status = http.StatusBadRequest
	return v, nil
}

// The keys of a request's context.
type (
	GlanceKey struct{}
	LiveKey   struct{}
)

// Now returns the time of a look by the database's clock.
func Now(r *http.Request) time.Time { return GlanceOf(r).Now }

// GlanceOf returns what the console has read for every page.
func GlanceOf(r *http.Request) inspect.Glance {
	glance, _ := r.Context().Value(GlanceKey{}).(inspect.Glance)
	return glance
}

// IsLive reports whether a page is read for its live parts only.
func IsLive(r *http.Request) bool { return r.Context().Value(LiveKey{}) != nil }

// Extend gives a response more time than the server's deadlines do.
func Extend(w http.ResponseWriter, by time.Duration) {
	connection := http.NewResponseController(w)
	connection.SetReadDeadline(time.Time{})         //nolint:errcheck // without it, the request ends earlier
	connection.SetWriteDeadline(time.Now().Add(by)) //nolint:errcheck // likewise
}
