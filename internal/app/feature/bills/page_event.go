package bills

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/web"
)

// eventPage says on which invoice the events with an id are, and offers to refund each.
type eventPage struct {
	*event.Found
	Item     bool // the name is also an item's id
	ReadOnly bool

	console *web.Site
}

func (c *site) event(r *http.Request) (*web.View, error) {
	p, err := c.findEvent(r, r.URL.Query().Get("q"))
	if err != nil {
		return nil, err
	}
	v := p.view()
	if p.Name != "" && len(p.Events) == 0 {
		v.Status = http.StatusNotFound
	}
	return v, nil
}

// eventOrItems answers a search for a name that no customer has. The page of items takes over unless it is an event's
// id. That page links to this one, which shows the error if the search has failed.
func (c *site) eventOrItems(r *http.Request, name string) *web.View {
	if c.Read == nil || !c.Read.OnlyMessages(r.Context()) {
		if p, err := c.findEvent(r, name); err == nil && (len(p.Events) > 0 || p.Gone && !p.Item) {
			return p.view()
		}
	}
	return &web.View{Redirect: c.Link("/items", "q", name)}
}

// findEvent uses the connections without a time limit for statements: with many customers, one takes longer than a page's.
func (c *site) findEvent(r *http.Request, name string) (p *eventPage, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), c.Patience()*4/5)
	defer cancel()
	q := event.Query{ID: name, Patience: c.Patience() / 2}
	if c.Masks(r) {
		q.Hide = c.Settings.Redact
	}
	p = &eventPage{ReadOnly: web.GlanceOf(r).ReadOnly, console: c.Site}
	if c.Read == nil {
		p.Found, err = event.Find(ctx, c.Databases[0].Act.All, q)
		return p, err
	}
	if p.Found, err = event.FindIn(ctx, c.Act, q); err != nil || strings.HasPrefix(p.Name, "weir_") {
		return p, err
	}
	id, err := c.FindItem(ctx, p.Name)
	p.Item = id != 0
	return p, err
}

func (p *eventPage) view() *web.View {
	return &web.View{Template: "event", Nav: "Customers", Title: "Event", Data: p}
}

// Headline returns the page's answer.
func (p *eventPage) Headline() string {
	switch n := len(p.Events); {
	case p.Name == "":
		return "Find an event by its id."
	case n == 0 && p.Gone:
		return "weir no longer has the event " + p.Name + "."
	case n == 0:
		return "weir finds no event " + p.Name + "."
	case n > 1:
		return web.Plural(n, "event") + " match " + p.Name + "."
	}
	e := p.Events[0]
	switch subject := "Event " + e.ID; {
	case e.IsRefunded():
		return subject + " is refunded."
	case e.Standing == event.Invoiced:
		return subject + " is on invoice " + e.Invoice + "."
	case e.Standing == event.Late:
		return subject + " has missed invoice " + e.Invoice + "."
	case e.Standing == event.Closing:
		return subject + " belongs to an invoice that weir hasn't read yet."
	case e.Standing == event.Unbilled:
		return subject + " isn't billed."
	default:
		return subject + " is on no invoice yet."
	}
}

// In returns the path of a page in an event's database.
func (p *eventPage) In(e *event.Event, path string) string {
	if p.console.Read == nil {
		return "/db/" + e.Database + path
	}
	return path
}

// RefundForm returns the field "of" that previews an event's refund.
func (*eventPage) RefundForm(e *event.Event) string {
	of := url.Values{"do": {event.Button.Key()}}
	for name, value := range e.Args() {
		of.Set(name, value)
	}
	return of.Encode()
}
