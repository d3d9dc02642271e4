package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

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

	stays, unknown findings
	tooLarge       int // the copies among stays that exceed their meter's max_value
}

// findings counts items by what was found out about them.
type findings struct {
	items   int
	reasons []finding // the first mostFindings
}

type finding struct {
	why   string
	items int
}

// mostFindings limits the reasons that an answer names. Those with a customer or a value may differ for every item.
const mostFindings = 3

func (f *findings) add(why string) {
	f.items++
	if i := slices.IndexFunc(f.reasons, func(r finding) bool { return r.why == why }); i >= 0 {
		f.reasons[i].items++
	} else if len(f.reasons) < mostFindings {
		f.reasons = append(f.reasons, finding{why: why, items: 1})
	}
}

// words names the reasons, each with its number of items unless all have the same.
func (f *findings) words() string {
	if len(f.reasons) == 1 {
		return f.reasons[0].why
	}
	var parts []string
	rest := f.items
	for _, r := range f.reasons {
		parts = append(parts, fmt.Sprintf("%s (%s)", r.why, units.Plural(r.items, "item")))
		rest -= r.items
	}
	if rest > 0 {
		parts = append(parts, "other reasons ("+units.Plural(rest, "item")+")")
	}
	return strings.Join(parts, "; ")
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
		c.stays.add(p.Detail)
	case blind != "":
		if r.Code() == maybeSentBefore {
			blind = "only you can tell whether the outbox table's row is a new event, or one that was already sent"
		}
		c.unknown.add(blind)
	}
	return ""
}

// checkCopy looks at the corrected copy of an item, if its lane can look items up.
func (c *causes) checkCopy(ctx context.Context, r *machine.Record) {
	if why := c.db.exceedsMaxValue(ctx, r); why != "" {
		c.stays.add(why)
		c.tooLarge++
		return
	}
	l := c.lane(r.Exporter)
	if l == nil {
		return
	}
	var blind string
	ev, p := l.Event(r)
	if p == nil && ev.Cancel == nil {
		p, blind = l.Meter(ctx, r, ev)
		if p == nil && blind == "" && reasons[r.Code()].place == inCustomer {
			p, blind = l.Customer(ctx, ev.Customer)
		}
	}
	if p != nil {
		c.stays.add(p.Detail)
	} else if blind != "" {
		c.unknown.add(blind)
	}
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
	blind = fmt.Sprintf("in a lane of type %s, weir can't tell before sending whether the cause (%s) is fixed. "+
		"To check the lane, run weir doctor", settings.Type, code)
	routed, isRouted := settings.Settings.(interface{ Allows(kind string) bool })
	switch {
	case c.db.Settings.Promises(r.Exporter).Lookups:
		return flaw(r), "these settings have no " + c.db.Settings.Provider(r.Exporter) + " API key for lane " + r.Exporter
	case c.db.Settings.Bills(r.Exporter):
		return flaw(r), blind
	case isRouted && !routed.Allows(r.SubjectKind):
		return payload.Problemf("kind_not_listed", "lane %s doesn't allow the kind %s", r.Exporter, r.SubjectKind), ""
	case code == "kind_not_listed":
		return nil, ""
	case reasons[code].Mend == mendOrderKey:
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
	return nil, "weir can't check before sending whether the cause (" + r.Code() + ") is fixed"
}

func (c *causes) answer() Answer {
	const question = "Is the cause gone?"
	var found []string
	if n := c.stays.items; n > 0 {
		found = append(found, fmt.Sprintf("No. %s would be quarantined again: %s.", units.Plural(n, "item"), c.stays.words()))
	}
	if n := c.unknown.items; n > 0 {
		found = append(found, fmt.Sprintf("Unknown for %s: %s.", units.Plural(n, "item"), c.unknown.words()))
	}
	if found != nil {
		return Answer{question, strings.Join(found, " "), true}
	}
	yes := "Yes, if the relays run with the same settings as this preview."
	if len(c.lanes) > 0 {
		yes += " If you have just changed a meter, relays notice that within a minute."
	}
	return Answer{question, yes, false}
}
