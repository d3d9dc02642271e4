package items

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// findPage answers which of several databases have a customer, a tenant or an item.
type findPage struct {
	Who             string
	Found           []*match
	Partial, Failed []*match // they may have it too
}

// match is what one database has.
type match struct {
	Label string
	Item  int64 // the id or identifier is this item's
	Items *itemsPage
	Usage bool // the tenant has recent windows
	Err   error
}

// Path returns the database's page that shows the match, below the base path.
func (m *match) Path(who string) string {
	path := "/db/" + m.Label
	switch {
	case m.Item != 0:
		return path + "/items/" + web.PlainText(m.Item)
	case m.Usage && len(m.Items.Rows) == 0:
		return path + "/usage?tenant=" + url.QueryEscape(who)
	}
	return path + "/items?q=" + url.QueryEscape(who)
}

func (c *site) findEverywhere(r *http.Request) (*web.View, error) {
	p := &findPage{Who: strings.TrimSpace(r.URL.Query().Get("q"))}
	v := &web.View{Data: p}
	if p.Who == "" {
		return v, nil
	}
	matches := make([]*match, len(c.Databases))
	var all crash.Group
	for i, d := range c.Databases {
		m := &match{Label: d.Config.Label(), Items: &itemsPage{Who: p.Who}}
		matches[i] = m
		all.Go(func() {
			m.Err = d.InTurn(r.Context(), d.Server.Searches, func(ctx context.Context) error { return m.find(ctx, d) })
		})
	}
	all.Wait()
	for _, m := range matches {
		switch {
		case m.Item != 0 || len(m.Items.Rows) > 0 || m.Usage:
			p.Found = append(p.Found, m)
		case m.Err != nil:
			p.Failed = append(p.Failed, m)
		case m.Items.Partial:
			p.Partial = append(p.Partial, m)
		}
	}
	// Ids and identifiers are found by index, so a partial search hides no second item.
	if len(p.Found) == 1 && len(p.Failed) == 0 && (len(p.Partial) == 0 || p.Found[0].Item != 0) {
		v.Redirect = c.Link(p.Found[0].Path(p.Who))
	}
	return v, nil
}

// recentUsage is how far back a search looks for a tenant's windows.
const recentUsage = 62 * 24 * time.Hour

func (m *match) find(ctx context.Context, d *web.Site) (err error) {
	if m.Item, err = d.FindItem(ctx, m.Items.Who); m.Item != 0 || err != nil {
		return err
	}
	if err := m.Items.search(ctx, d.Read, inspect.Filter{Abandoned: true}); err != nil || len(m.Items.Rows) > 0 {
		return err
	}
	now := time.Now()
	windows, err := report.ReadWindows(ctx, d.Read,
		report.Filter{TenantKey: m.Items.Who, Dimensions: map[string]string{}, From: now.Add(-recentUsage), To: now.Add(recentUsage)}, 1)
	m.Usage = len(windows) > 0
	return err
}
