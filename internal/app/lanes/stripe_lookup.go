package lanes

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

// stripeLookup implements Lookup, and remembers what Stripe has said.
type stripeLookup struct {
	*stripe.Exporter
	meters    map[string]*account.Meter // nil until they are read
	windows   *count.Aggregates
	customers map[string]bool
	silent    bool // a request has failed, so no more are made
}

// customersMost limits the customers that a preview asks for in a lane: each takes a request.
const customersMost = 20

func (l *stripeLookup) Limits() exporter.Limits { return l.Sender().Limits() }

func (l *stripeLookup) Event(r *machine.Record) (*payload.Event, *payload.Problem) {
	ev, p := connection.Of(l.Exporter).Reader.Read(payload.Item{
		Kind: r.SubjectKind, Mode: r.Mode, Account: r.DestinationAccount, MappingVersion: r.MappingVersion, Payload: r.Payload,
	})
	if p == nil && ev.Cancel == nil {
		p = payload.Window(time.Unix(ev.Timestamp, 0), r.Now)
	}
	return ev, p
}

func (l *stripeLookup) Meter(ctx context.Context, r *machine.Record, ev *payload.Event) (*payload.Problem, string) {
	if l.meters == nil && !l.silent {
		all, err := connection.Of(l.Exporter).Account.Meters(ctx)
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
	p := l.meters[ev.Meter].Refuses(ev)
	if p == nil && r.Code() == account.IgnoresValues {
		p = connection.Of(l.Exporter).Account.ValueIgnored(l.meters[ev.Meter], ev)
	}
	return p, ""
}

func (l *stripeLookup) Customer(ctx context.Context, id string) (*payload.Problem, string) {
	if _, asked := l.customers[id]; !asked && !l.silent && len(l.customers) < customersMost {
		has, err := connection.Of(l.Exporter).Account.HasCustomer(ctx, id)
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
		return nil, "Stripe doesn't answer, or the API key isn't allowed to read customers"
	}
	return nil, fmt.Sprintf("weir asks Stripe for %d customers at most", customersMost)
}
