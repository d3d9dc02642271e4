package bills

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// decide shows what a person's decision about a differing hour would do.
func (r *reconciliation) decide(ctx context.Context, a *kit.App) error {
	q := admin.Request{Action: admin.Acknowledge, Actor: a.Action.By.Actor, Lane: r.lane, Hour: r.Query}
	for _, id := range r.missing {
		q.Action, q.Names = admin.Missing, append(q.Names, fmt.Sprint(id))
	}
	p, err := a.DB.Preview(ctx, q)
	if err != nil {
		return err
	}
	w := a.Result(p)
	h, provider := p.Hour, a.DB.Settings.Provider(p.Lane)
	w.Say("%s: weir has sent %s, %s has %s.", p.Selection, h.Expected, provider, h.Found)
	if h.Why != "" {
		w.Say("%s.", h.Why)
	}
	for _, c := range h.Candidates {
		w.Say("Item %s with value %s could be the cause: %s.", candidateName(c), c.Value, c.Why)
	}
	items.PrintEffects(w, p)
	would := fmt.Sprintf("accept %s's surplus of %s as explained", provider, h.Found.Sub(h.Expected))
	if q.Action == admin.Missing {
		would = fmt.Sprintf("reject %s as dropped by %s", units.Plural(p.Ready, "item"), provider)
	}
	items.PrintOffer(a, w, p, would)
	// Whoever gives a reason means to act, and must not take the preview for the action.
	if a.Action.By.Reason != "" {
		return action.Inputf("this was only a preview, so nothing was done: add --yes and --token to act, or remove --reason to preview")
	}
	return nil
}

// reportRejected says so if the items of --missing were all rejected with their unknown customer, and reports whether
// they were.
func (r *reconciliation) reportRejected(ctx context.Context, a *kit.App) (bool, error) {
	dropped := inspect.Filter{IDs: r.missing, Reasons: []string{reconcile.UnknownCustomer}, Limit: len(r.missing), Brief: true}
	found, err := inspect.Records(ctx, a.DB, dropped)
	if err != nil || len(found) < len(r.missing) {
		return false, err
	}
	a.Action.Show(r.missing) // a script confirms this as it does any preview
	a.Result(&admin.Preview{Token: a.Action.Token, Action: admin.Missing.Name, Items: []admin.Result{}}).
		Say("These items are rejected already, since the provider doesn't know their customer. " +
			"Run weir queue to see how to bill them.")
	return true, nil
}

// fits refuses a preview of something else than the flags beside --yes say. They may say nothing.
func (r *reconciliation) fits(p *admin.Preview) error {
	other := func(given, shown string) bool { return given != "" && given != shown }
	h := p.Hour
	if r.known && p.Action != admin.Acknowledge.Name || r.missing != nil && !slices.Equal(slices.Sorted(slices.Values(r.missing)), p.Dropped) ||
		other(r.lane, p.Lane) || other(r.Customer, h.Customer) || other(r.Meter, h.Meter) ||
		h.Hour.Before(r.From) || !r.To.IsZero() && !h.Hour.Before(r.To) {
		return fmt.Errorf("this token is for --%s of %s, so nothing was done: run the preview again", p.Action, p.Selection)
	}
	return nil
}

// undone is an acknowledgement that was taken back, or would be.
type undone struct {
	Acknowledgement int64                      `json:"acknowledgement"`
	Hour            *reconcile.Acknowledgement `json:"bucket,omitempty"`
	Token           string                     `json:"token,omitempty"`
	Undone          bool                       `json:"undone"`
}

// undo takes an acknowledgement back. The preview protects against a mistyped number, and against a copy of the
// database in which the number means another one.
func undo(ctx context.Context, a *kit.App, number int64) error {
	k, err := reconcile.Acknowledged(ctx, a.DB, number)
	if err != nil {
		return err
	}
	act := &a.Action
	act.Name = "undo"
	act.Show(number, k)
	entry := action.Act{Action: act.Name, Selection: admin.Place(k.Key), Asked: 1}
	err = act.Do(func() error {
		_, err := action.Record(ctx, a.DB, entry, act.By, func(tx pgx.Tx, entry *action.Act) error {
			entry.Acknowledgement = number
			return reconcile.Undo(ctx, tx, number, act.By)
		})
		return err
	})
	if act.Done {
		w := a.Result(undone{Acknowledgement: number, Undone: true})
		w.Say("%s took back acknowledgement %d. To compare the hour again: weir reconcile", act.By.Actor, number)
	} else if err == nil {
		w := a.Result(undone{Acknowledgement: number, Hour: &k, Token: act.Token})
		w.Say("%s: acknowledged by %s: %s", entry.Selection, k.Actor, k.Reason)
		a.Offer(w, "Would take the acknowledgement back, so that the hour differs again. Nothing was changed. To do exactly this:")
	}
	return err
}
