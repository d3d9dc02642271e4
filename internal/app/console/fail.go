package console

import (
	"errors"
	"net/http"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// fail shows an error as a page.
func (c *Console) fail(w http.ResponseWriter, r *http.Request, f *frame, err error) {
	if input, ok := errors.AsType[action.InputError](err); ok {
		err = web.BadRequest("%v", input)
	}
	if p, ok := errors.AsType[*web.Problem](err); ok {
		if p.Status == http.StatusForbidden {
			c.logRefusal(r, p.Title)
		}
		f.View = &web.View{Template: "problem", Title: http.StatusText(p.Status), Status: p.Status, Data: p}
		c.render(w, r, f)
		return
	}
	if r.Context().Err() == nil {
		c.Log.Warn("a page of the console has failed", "path", r.URL.Path, "error", pgerr.Text(err))
	}
	f.View = &web.View{Template: "error", Title: "Failed", Status: http.StatusServiceUnavailable, Busy: f.Down && r.Method == http.MethodGet,
		Data: failure{err, f.Down, f.Down && isUnreachable(err), c.lastSeen.Load()}}
	c.render(w, r, f)
}

// isUnreachable reports whether the database's error means that no server runs there now.
func isUnreachable(err error) bool { return pgerr.State(err) == "" || pgerr.Is(err, "57P") }

// handle returns a handler that shows the error of serve as a page.
func (c *Console) handle(serve func(http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := serve(w, r); err != nil {
			c.fail(w, r, &frame{}, err)
		}
	})
}

func (c *Console) logRefusal(r *http.Request, why string) {
	c.Log.Warn("the console has refused a request", "why", why, "method", r.Method, "path", sanitize.Detail(r.URL.Path), "user", web.UserOf(r).Name, "from", r.RemoteAddr)
}

// failure is what the page of any other error shows.
type failure struct {
	Err               error
	Down, Unreachable bool
	Seen              *inspect.Glance
}
