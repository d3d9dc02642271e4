package torture

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/trial/script"
)

// This file has a meter that is deactivated while its rows overflow to Stripe's stream, which goes on accepting them.

const (
	meterGoesAway = "meter-goes-away"
	// fleetingMeter has only the rows of that strike. Their hour is over, so its sums can be compared at once.
	fleetingMeter = "fleeting"
)

// loseMeter deactivates the meter while a batch is on its way. Then it reactivates it, and does what weir advises. Each
// row must then be billed once.
func (w *world) loseMeter(ctx context.Context, s Strike) error {
	rows := 0
	at := w.arena.calendar.now().Add(-2 * time.Hour)
	sell := func(n int) error {
		tx := Transaction{SQL: w.arena.pages.insert}
		for i := range n {
			it := w.fresh()
			it.Meter = fleetingMeter
			it.Customer = fmt.Sprintf("cus_fleeting_%d", i%4/3) // one has three quarters
			it.At = at
			tx.Items = append(tx.Items, it)
		}
		rows += n
		return w.commit(ctx, &tx)
	}
	w.weather()
	slowStream, err := w.provider.AddFault(fault.Rule{
		Match:  fault.Match{PathPrefix: "/v2/billing/meter_event_stream", Meter: fleetingMeter},
		Action: fault.Action{Kind: fault.Delay, When: fault.Before, Delay: 2 * time.Second},
	})
	if err != nil {
		return err
	}
	defer w.weather()
	return script.InTurn(
		func() error {
			return within(ctx, persistence, func() error {
				if w.hasFired(slowStream) {
					return nil
				}
				if err := sell(20 + s.N%20); err != nil {
					return err
				}
				return fmt.Errorf("no row of %s takes the stream", fleetingMeter)
			})
		},
		func() error { return w.changeMeter("deactivate") },
		func() error { return sell(40) },
		func() error { return within(ctx, persistence, func() error { return w.meterIsQuiet(ctx) }) },
		func() error { return w.changeMeter("reactivate") },
		func() error { return sell(40) },
		func() error { return within(ctx, 2*persistence, func() error { return w.repairMeter(ctx, rows) }) },
	)
}

func (w *world) hasFired(rule int) bool {
	return slices.ContainsFunc(w.provider.Faults(), func(r fault.Rule) bool { return r.ID == rule && r.Fired > 0 })
}

func (w *world) changeMeter(verb string) error {
	return w.provider.asOperator().Call(http.MethodPost, "/v1/billing/meters/mtr_"+fleetingMeter+"/"+verb, nil, &struct{}{})
}

// meterIsQuiet returns an error while the meter has open items.
func (w *world) meterIsQuiet(ctx context.Context) error {
	return w.none(ctx, "items of "+fleetingMeter+" are open",
		`SELECT count(*) FROM weir.items WHERE state IN ('pending', 'leased') AND payload ->> 'meter' = $1`, fleetingMeter)
}

// repairMeter takes the operator's steps once, and returns an error unless all rows are billed by now.
func (w *world) repairMeter(ctx context.Context, rows int) error {
	var compared any
	err := script.InTurn(
		func() error { return w.actOn(ctx, "requeue", "meter_inactive") },
		func() error { return w.meterIsQuiet(ctx) },
		func() error { return w.weir(ctx, &compared, "reconcile", "--apply") },
		func() error { return w.actOn(ctx, "replace", "missing_at_provider", "--may-bill-twice") },
	)
	if err != nil {
		return err
	}
	billed, dropped := 0, 0
	for e := range w.provider.Entries() {
		if e.Meter != fleetingMeter {
			continue
		}
		billed += e.Billed
		if e.Billed == 0 && e.Route == sandbox.RouteStream {
			dropped++
		}
	}
	if billed != rows || dropped == 0 {
		return fmt.Errorf("%d of %d rows of %s are billed, and the stream has dropped %d", billed, rows, fleetingMeter, dropped)
	}
	return nil
}

// actOn runs a command's preview for the items that wait for a reason, and then does what that has shown.
func (w *world) actOn(ctx context.Context, verb, reason string, flags ...string) error {
	var shown struct{ Token string }
	if err := w.weir(ctx, &shown, verb, "--reason-code", reason); err != nil || shown.Token == "" {
		return err
	}
	_, err := w.command(ctx, nil, append([]string{verb, "--yes", "--token", shown.Token, "--actor", person, "--reason", "torture"}, flags...)...)
	return err
}
