package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// glance reads what every page shows. The pages about several databases depend on none of them.
func (c *Console) glance(ctx context.Context) (inspect.Glance, error) {
	if c.Read == nil {
		return inspect.Glance{Now: time.Now()}, nil
	}
	return inspect.ReadGlance(ctx, c.Read)
}

// look reads a page. Even with an error, the frame has what is known.
func (c *Console) look(r *http.Request, page web.Route) (*frame, error) {
	f := &frame{Cost: &cost{}, console: c}
	ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), costKey{}, f.Cost), c.Patience())
	defer cancel()
	select {
	case c.reading <- struct{}{}:
		defer func() { <-c.reading }()
	case <-ctx.Done():
		return f, web.ErrBusy
	}
	glance, err := c.glance(ctx)
	if err != nil {
		f.Down = true
		return f, err
	}
	f.Glance, f.Place = &glance, cmp.Or(c.Config.Home, glance.Database)
	if c.Read != nil {
		c.onlyMessages.Store(c.Read.OnlyMessages(ctx))
	}
	c.lastSeen.Store(&glance)
	if err := page.Check(r.URL.RawQuery); err != nil {
		return f, err
	}
	f.View, err = page.Read(r.WithContext(context.WithValue(ctx, web.GlanceKey{}, glance)))
	if f.View != nil {
		f.Template = cmp.Or(f.Template, page.Template)
		f.Nav = cmp.Or(f.Nav, page.Menu)
		f.Title = cmp.Or(f.Title, f.Nav)
	}
	return f, err
}
