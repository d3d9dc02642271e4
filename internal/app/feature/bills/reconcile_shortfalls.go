package bills

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// shortfalls is the result of weir reconcile --bill-shortfalls.
type shortfalls struct {
	action.Outcome
	Hours []reconcile.Shortfall `json:"hours"`
	More  bool                  `json:"more"` // --max-requests didn't suffice
}

// billable returns the hours that nothing keeps from being billed.
func (s *shortfalls) billable() []reconcile.Shortfall {
	return slices.DeleteFunc(slices.Clone(s.Hours), func(h reconcile.Shortfall) bool { return h.Obstacle != "" })
}

// billShortfalls shows what the provider lacks of all selected hours. With the preview's token, it bills that.
func (r *reconciliation) billShortfalls(ctx context.Context, a *kit.App) error {
	found, err := r.findShortfalls(ctx, a)
	if err != nil {
		return err
	}
	billable := found.billable()
	var shown []string
	for _, h := range billable {
		shown = append(shown, h.Lane, h.Fingerprint)
	}
	act := &a.Action
	act.Name = "reconcile --bill-shortfalls"
	act.Show(shown)
	if err := act.Do(func() error { return billHours(ctx, a, billable) }); err != nil {
		return err
	}
	found.Outcome = act.Outcome
	found.print(a, a.Settings.Provider(r.lane))
	return kit.Findings(len(found.Hours) - len(billable))
}

func (r *reconciliation) findShortfalls(ctx context.Context, a *kit.App) (*shortfalls, error) {
	lanes := a.DB.BillingLanes(r.lane)
	if len(lanes) == 0 {
		return nil, action.Inputf("there is no Stripe or Metronome lane %s: weir config show lists the lanes", r.lane)
	}
	found := &shortfalls{Hours: []reconcile.Shortfall{}}
	for _, lane := range lanes {
		reconciler, err := a.DB.Reconciler(a.DB.Pool, lane)
		if err != nil {
			return nil, err
		}
		hours, complete, err := reconciler.Shortfalls(ctx, r.Query)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", lane, err)
		}
		found.Hours = append(found.Hours, hours...)
		found.More = found.More || !complete
	}
	return found, nil
}

// billHours bills each hour in a transaction of its own, which records who has done that. The audit log gets their number.
func billHours(ctx context.Context, a *kit.App, hours []reconcile.Shortfall) (failure error) {
	billed := 0
	for _, h := range hours {
		if err := h.Bill(ctx, a.Action.By); err != nil {
			failure = fmt.Errorf("billed only %d of %s, so run the preview again: %w", billed, units.Plural(len(hours), "hour"), err)
			break
		}
		billed++
	}
	if billed == 0 {
		return failure
	}
	entry := action.Act{Action: a.Action.Name, Selection: "hours in weir reconcile list --resolved", Asked: billed}
	_, err := action.Record(ctx, a.DB, entry, a.Action.By, func(_ pgx.Tx, entry *action.Act) error {
		entry.Moved = map[machine.State]int{"billed": billed}
		return nil
	})
	return errors.Join(failure, fetch.Wrap("the hours are billed, but that couldn't be written to the audit log", err))
}

func (s *shortfalls) print(a *kit.App, provider string) {
	w := a.Result(s)
	t := w.Table("LANE", "HOUR", "CUSTOMER", "METER", "WEIR", strings.ToUpper(provider), "TO BILL")
	for _, h := range s.Hours {
		toBill := h.Expected.Sub(h.Found).String()
		if h.Obstacle != "" {
			toBill = "nothing, since " + h.Obstacle
		}
		t.Row(h.Lane, h.Hour, h.Customer, h.Meter, h.Expected, h.Found, toBill)
	}
	t.PrintBetween("", "\n")
	if s.More {
		w.Say("More hours differ than are shown. To include them, raise --max-requests.")
	}
	switch hours := len(s.billable()); {
	case hours == 0:
		w.Say("Nothing to bill. This covers only hours that a relay or weir reconcile --apply has found to differ.")
	case s.Done:
		w.Say("Relays now send the usage that %s lacks in %s.", provider, units.Plural(hours, "hour"))
	default:
		w.Say("Each amount is sent with a time in its own hour. If that hour's invoice is final, the amount becomes late " +
			"usage: see weir invoices late.")
		w.Say("This can't be undone. The customer pays too much if %s counts the missing events later, or if somebody has "+
			"cancelled them on purpose.", provider)
		a.Offer(w, "Would bill the usage that %s lacks in %s. Nothing was changed. To do exactly this:",
			provider, units.Plural(hours, "hour"))
	}
}
