package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// serveEvents passes a request for live updates to the stream of the page that it names.
func (c *Console) serveEvents(streams http.Handler) http.Handler {
	return c.handle(func(w http.ResponseWriter, r *http.Request) error {
		// A page without live parts needs only the frame, and the page of keys reads nothing else.
		page, err := url.ParseRequestURI(cmp.Or(r.URL.Query().Get("page"), "/keys"))
		if err != nil {
			return badRequest("The parameter page is not an address: %v.", err)
		}
		r = r.Clone(r.Context())
		r.URL = page
		streams.ServeHTTP(w, r)
		return nil
	})
}

// stream sends the live parts of a page, until the browser goes or its session ends.
func (c *Console) stream(w http.ResponseWriter, r *http.Request, page route) error {
	role := userOf(r).Role
	f, leave := c.feeds.join(role + " " + r.URL.RequestURI())
	if f == nil {
		return errBusy
	}
	defer leave()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()

	shared := r.WithContext(context.WithValue(c.life, userKey{}, user{Role: role})) // others wait for what it reads
	read := func() *update {
		u, err := c.updateOf(shared, page)
		if err != nil {
			return &update{Error: c.config.Redact(pgerr.Text(err))}
		}
		return u
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	sent := map[string]string{}
	last := f.latest.Load() // it may be older than the page, so it isn't sent
	for {
		extend(w, time.Minute+c.patience())
		if http.NewResponseController(w).Flush() != nil {
			return nil
		}
		last = f.next(ctx, last, read)
		if u, ok := c.front.identify(r); last == nil || !ok || u.Role != role {
			return nil
		}
		event, err := json.Marshal(last.without(sent))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "data: %s\n\n", event)
	}
}

// updateOf reads a page for those who watch it.
func (c *Console) updateOf(r *http.Request, page route) (*update, error) {
	f, err := c.look(r.WithContext(context.WithValue(r.Context(), liveKey{}, true)), page)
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
	if f.Live == "main" && err == nil {
		u.Parts["asof"], err = c.execute(r, f.Template, "asof", f)
	}
	return u, err
}
