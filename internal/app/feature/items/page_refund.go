package items

import (
	"net/url"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/event"
)

// IsEvent reports whether the item has the page of an event, with its invoice and its refund.
func (p *itemPage) IsEvent() bool { return p.Fate == admin.Billed && event.IsEvent(p.Record) }

// BackQuery returns the parameters of the page with the button. Only that of an event has any.
func (p *decisionPage) BackQuery() url.Values {
	if p.Answer != event.Button {
		return nil
	}
	return url.Values{"q": {p.Args["event"]}}
}
