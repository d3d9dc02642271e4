package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// serveEvents passes a request for live updates to the stream of the page that it names.
func (c *Console) serveEvents(streams http.Handler) http.Handler {
	return c.handle(func(w http.ResponseWriter, r *http.Request) error {
		// A page without live parts needs only the frame, and the page of keys reads nothing else.
		page, err := url.ParseRequestURI(cmp.Or(r.URL.Query().Get("page"), "/keys"))
		if err != nil {
			return web.BadRequest("The parameter page is not an address: %v.", err)
		}
		r = r.Clone(r.Context())
		r.URL = page
		streams.ServeHTTP(w, r)
		return nil
	})
}

// stream sends the live parts of a page, until the browser goes or its session ends.
func (c *Console) stream(w http.ResponseWriter, r *http.Request, page web.Route) error {
	role := web.UserOf(r).Role
	f, leave := c.feeds.join(role+" "+r.URL.RequestURI(), c.Interval)
	if f == nil {
		return web.ErrBusy
	}
	defer leave()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.Life, cancel)()

	shared := r.WithContext(context.WithValue(c.Life, web.UserKey{}, web.User{Role: role})) // others wait for what it reads
	read := func() *update {
		u, err := c.updateOf(shared, page)
		if err != nil {
			return &update{Error: c.Config.Redact(pgerr.Text(err))}
		}
		return u
	}
	w.Header().Set("Content-Type", eventStream)
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	sent := map[string]string{}
	last := f.latest.Load() // it may be older than the page, so it isn't sent
	for {
		web.Extend(w, time.Minute+c.Patience())
		if http.NewResponseController(w).Flush() != nil {
			return nil
		}
		last = f.next(ctx, last, read)
		if last == nil {
			return nil
		}
		// An open page goes on while the database is down, to say so.
		if u, ok, err := c.door.identify(r); !ok && err == nil || u.Role != role {
			return nil
		}
		event, err := json.Marshal(last.without(sent))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "data: %s\n\n", event)
	}
}

const eventStream = "text/event-stream"

// sayUnreachable answers a page whose session can't be looked up. It may have ended, so the page learns no more than that.
func sayUnreachable(w http.ResponseWriter) {
	event, _ := json.Marshal(update{Error: "no connection", Last: true}) // a text: it can't fail
	w.Header().Set("Content-Type", eventStream)
	fmt.Fprintf(w, "data: %s\n\n", event)
}

// updateOf reads a page for those who watch it.
func (c *Console) updateOf(r *http.Request, page web.Route) (*update, error) {
	f, err := c.look(r.WithContext(context.WithValue(r.Context(), web.LiveKey{}, true)), page)
	if err != nil {
		return nil, err
	}
	u := &update{Now: f.Glance.Now, Go: f.Redirect, Parts: map[string]string{}, Badges: map[string]string{}}
	for _, entry := range f.Menu() {
		u.Badges[entry.Key] = f.Badge(entry)
	}
	if f.Live != "" {
		u.Parts[f.Live], err = c.execute(r, f.Template, f.Live, f.Data)
	}
	if f.Moves() && err == nil {
		u.Parts["asof"], err = c.execute(r, f.Template, "asof", f)
	}
	return u, err
}
