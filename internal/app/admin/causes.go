package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// causes finds out whether quarantined items would be quarantined again. It reads those of Stripe lanes as their lane
// would, and asks Stripe for meters and customers if those were the cause. Of other lanes it knows only the settings.
type causes struct {
	db    *Database
	lanes map[string]*stripeLane

	stays, unknown     int    // items
	whyStays, whyBlind string // of the first
}

// stripeLane is a lane, and what Stripe has said about it.
type stripeLane struct {
	*stripe.Exporter
	meters    map[string]*account.Meter // nil until they are read
	windows   *count.Aggregates
	customers map[string]bool
	silent    bool // a request has failed, so no more are made
}

// customersMost limits the customers that a preview asks for in a lane: each takes a request.
const customersMost = 20

// lane returns a lane, or nil if these settings can't send its items to Stripe.
func (c *causes) lane(name string) *stripeLane {
	l, known := c.lanes[name]
	if !known && c.db.Settings.Promises(name).Lookups {
		if e, err := lanes.Stripe(c.db.Settings, name, c.db.Logger, nil); err == nil {
			l = &stripeLane{Exporter: e, windows: &count.Aggregates{DB: c.db}, customers: map[string]bool{}}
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
		return l.try(ctx, r)
	}
	blind = fmt.Sprintf("in a lane of type %s, only sending shows whether %s is mended; weir doctor checks the lane", settings.Type, code)
	routed, isRouted := settings.Settings.(interface{ Allows(kind string) bool })
	switch {
	case c.db.Settings.Promises(r.Exporter).Lookups:
		return flaw(r), "these settings have no Stripe key for lane " + r.Exporter
	case c.db.Settings.Bills(r.Exporter):
		return flaw(r), blind
	case isRouted && !routed.Allows(r.SubjectKind):
		return payload.Problemf("kind_not_listed", "lane %s doesn't allow the kind %s", r.Exporter, r.SubjectKind), ""
	case code == "kind_not_listed":
		return nil, ""
	case reasons[code].mend == mendOrderKey:
		return payload.Problemf(code, "the order_key can't be a routing key"), ""
	}
	return nil, blind
}

func (l *stripeLane) try(ctx context.Context, r *machine.Record) (p *payload.Problem, blind string) {
	ev, p := l.Read(payload.Item{Kind: r.SubjectKind, Mode: r.Mode, Account: r.DestinationAccount, MappingVersion: r.MappingVersion, Payload: r.Payload})
	if p == nil && ev.Cancel == nil {
		p = payload.Window(time.Unix(ev.Timestamp, 0), r.Now)
	}
	switch place := reasons[r.Code()].place; {
	case p != nil, place == inSettings:
		return p, ""
	case place == inMeter:
		return l.tryMeter(ctx, r, ev)
	case place == inCustomer && ev.Cancel == nil:
		return l.tryCustomer(ctx, ev.Customer)
	}
	return nil, "weir can't check " + r.Code()
}

func (l *stripeLane) tryMeter(ctx context.Context, r *machine.Record, ev *payload.Event) (*payload.Problem, string) {
	if l.meters == nil && !l.silent {
		all, err := l.Account().Meters(ctx)
		if l.silent = err != nil; !l.silent {
			l.meters = account.ByEvent(all)
		}
	}
	if l.meters == nil {
		return nil, "Stripe didn't list its meters: run weir doctor"
	}
	if ev.Window {
		var err error
		if ev.Aggregate, err = l.windows.Aggregate(ctx, r.SubjectRef); err != nil {
			return nil, err.Error()
		}
	}
	return l.meters[ev.Meter].Refuses(ev), ""
}

func (l *stripeLane) tryCustomer(ctx context.Context, id string) (*payload.Problem, string) {
	if _, asked := l.customers[id]; !asked && !l.silent && len(l.customers) < customersMost {
		has, err := l.Account().HasCustomer(ctx, id)
		if l.silent = err != nil; !l.silent {
			l.customers[id] = has
		}
	}
	switch has, asked := l.customers[id]; {
	case has:
		return nil, ""
	case asked:
		return payload.Problemf("customer_not_found", "Stripe has no customer %s", id), ""
	case l.silent:
		return nil, "Stripe doesn't answer, or the key may not read customers"
	}
	return nil, fmt.Sprintf("weir asks Stripe for %d customers at most", customersMost)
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
