package admin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// causes finds out whether quarantined items would be quarantined again. It reads those of Stripe lanes as their lane
// would, and asks Stripe for meters and customers if those were the cause. Of other lanes it knows only the settings.
type causes struct {
	db    *Database
	lanes map[string]lanes.Lookup

	stays, unknown     int    // items
	whyStays, whyBlind string // of the first
}

// lane returns a lane, or nil if these settings can't look its items up.
func (c *causes) lane(name string) lanes.Lookup {
	l, known := c.lanes[name]
	if !known && c.db.Settings.Promises(name).Lookups {
		if b, err := lanes.OpenBilling(c.db.Settings, name, c.db.Logger, lanes.Running{}); err == nil {
			l = b.Lookup(c.db)
		}
		c.lanes[name] = l
	}
	return l
}

// check looks at an item, and returns why to leave it out, or "".
func (c *causes) check(ctx context.Context, r *machine.Record) string {
	switch p, blind := c.try(ctx, r); {
	case p != nil && p.Code == "mapping_changed":
		return p.Detail
	case p != nil:
		c.stays, c.whyStays = c.stays+1, cmp.Or(c.whyStays, p.Detail)
	case blind != "":
		if r.Code() == maybeSentBefore {
			blind = "only you can tell whether a row is a new event"
		}
		c.unknown, c.whyBlind = c.unknown+1, cmp.Or(c.whyBlind, blind)
	}
	return ""
}

// try returns what still keeps an item from being sent, or why that is unknown, or neither.
func (c *causes) try(ctx context.Context, r *machine.Record) (p *payload.Problem, blind string) {
	settings, code := c.db.Settings.Lanes[r.Exporter], r.Code()
	if settings == nil {
		return flaw(r), "these settings have no lane " + r.Exporter
	}
	if l := c.lane(r.Exporter); l != nil {
		return lookUp(ctx, l, r)
	}
	blind = fmt.Sprintf("in a lane of type %s, only sending shows whether %s is mended; weir doctor checks the lane", settings.Type, code)
	routed, isRouted := settings.Settings.(interface{ Allows(kind string) bool })
	switch {
	case c.db.Settings.Promises(r.Exporter).Lookups:
		return flaw(r), "these settings have no " + c.db.Settings.Provider(r.Exporter) + " key for lane " + r.Exporter
	case c.db.Settings.Bills(r.Exporter):
		return flaw(r), blind
	case isRouted && !routed.Allows(r.SubjectKind):
		return payload.Problemf("kind_not_listed", "lane %s doesn't allow the kind %s", r.Exporter, r.SubjectKind), ""
	case code == "kind_not_listed":
		return nil, ""
	case reasons[code].mend == mendOrderKey:
		return payload.Problemf(code, "the order_key can't be a routing key"), ""
	case code == "envelope_invalid", code == "header_invalid", code == "body_unsupported":
		return payload.Problemf(code, "the cause is in the envelope, which only weir replace can change"), ""
	}
	return nil, blind
}

func lookUp(ctx context.Context, l lanes.Lookup, r *machine.Record) (p *payload.Problem, blind string) {
	ev, p := l.Event(r)
	switch place := reasons[r.Code()].place; {
	case p != nil, place == inSettings, r.Code() == timeRefused:
		return p, ""
	case place == inMeter:
		return l.Meter(ctx, r, ev)
	case place == inCustomer && ev.Cancel == nil:
		return l.Customer(ctx, ev.Customer)
	}
	return nil, "weir can't check " + r.Code()
}

func (c *causes) answer() Answer {
	const question = "Is the cause gone?"
	switch {
	case c.stays > 0:
		return Answer{question, fmt.Sprintf("No. %s would be quarantined again: %s.", units.Plural(c.stays, "item"), c.whyStays), true}
	case c.unknown > 0:
		return Answer{question, fmt.Sprintf("Unknown for %s: %s.", units.Plural(c.unknown, "item"), c.whyBlind), true}
	}
	yes := "Yes, if the relays run with the same settings as this preview."
	if len(c.lanes) > 0 {
		yes += " They see a changed meter within a minute."
	}
	return Answer{question, yes, false}
}
