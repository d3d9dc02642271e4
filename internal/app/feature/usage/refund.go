package usage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// Refund is the refund of one event, or its preview. It has no token if the event was refunded before.
type Refund struct {
	action.Outcome
	Event    *event.Event    `json:"event"` // before the refund
	Quantity decimal.Decimal `json:"quantity"`
	Outlook  string          `json:"outlook,omitempty"` // where the refund goes
	Warnings []string        `json:"warnings,omitempty"`
}

// refund is weir usage correct --event.
func refund(ctx context.Context, a *kit.App, q event.Query) error {
	q.Patience = time.Minute
	e, warnings, err := chooseEvent(ctx, a, q)
	switch {
	case err != nil:
		return err
	case e.IsRefunded():
		printRefunded(a, e)
		return nil
	case e.NoRefund != "":
		return fmt.Errorf("event %s of tenant %s can't be refunded. %s", sanitize.Line(e.ID), sanitize.Line(e.Tenant),
			event.Plain(e.Summary, e.NoRefund))
	}

	selection := action.Selection("event", e.ID, "source", e.Source, "tenant", e.Tenant)
	a.Action.Show(e.Args(), e.Tenant, e.Customer, e.Meter, units.Time(e.At), e.Left().String(), e.Standing, e.Invoice)
	a.Action.Note(action.Effect{Count: 1, Outcome: "refunded", Usage: e.Amount(e.Left())})
	err = a.Action.Commit(ctx, a.DB, selection, func(tx pgx.Tx) error { return e.Refund(ctx, tx) })
	if errors.Is(err, event.ErrRefunded) || errors.Is(err, action.ErrChanged) {
		if now, _, unread := chooseEvent(ctx, a, q); unread == nil && now.IsRefunded() { // somebody else was first
			printRefunded(a, now)
			return nil
		}
	}
	if err != nil {
		return err
	}

	r := Refund{Outcome: a.Action.Outcome, Event: e, Quantity: e.Left(), Outlook: e.Outlook(), Warnings: warnings}
	w := a.Result(r)
	t := w.Table("EVENT", "TENANT", "CUSTOMER", "USED AT", "REFUND")
	t.Row(e.ID, e.Tenant, e.Customer, e.At, e.Amount(r.Quantity))
	t.Print()
	say(w, e.Story()...)
	say(w, r.Outlook)
	for _, warning := range warnings {
		say(w, "WARNING: "+warning)
	}
	a.Conclude(w, "The refund of %s is recorded. A relay sends it.", e.Amount(r.Quantity))
	return nil
}

// chooseEvent returns the only event that the query names, ready for a refund.
func chooseEvent(ctx context.Context, a *kit.App, q event.Query) (_ *event.Event, warnings []string, _ error) {
	found, err := event.FindIn(ctx, a.DB, q)
	if err != nil {
		return nil, nil, err
	}
	name := sanitize.Line(found.Name)
	switch exact := found.Exact(); {
	case len(exact) == 1:
		warnings, err = exact[0].Prepare(ctx)
		return exact[0], append(warnings, found.Incomplete...), err
	case len(exact) > 1:
		return nil, nil, fmt.Errorf("%d events have the id %s, so nothing was refunded. Choose one:%s", len(exact), name, choices(exact))
	case len(found.Events) > 0:
		return nil, nil, fmt.Errorf("no event has the id %s, but some ids begin with it. Refund those events one by "+
			"one:%s", name, choices(found.Events))
	case q.Tenant != "" || q.Source != nil:
		return nil, nil, fmt.Errorf("weir finds no event %s with that --tenant or --source.%s", name, found.Advice())
	}
	return nil, nil, fmt.Errorf("weir finds no event %s.%s", name, found.Advice())
}

// choices lists events, each with the command that selects it.
func choices(events []*event.Event) (text string) {
	for _, e := range events {
		text += "\n  " + event.Plain(fmt.Sprintf("%s of tenant %s at %s:", e.Amount(e.Quantity), e.Tenant, units.Time(e.At))) + "\n    " + e.Command()
	}
	return text
}

func printRefunded(a *kit.App, e *event.Event) {
	a.Action.Token = ""
	w := a.Result(Refund{Event: e})
	w.Say("Event %s of tenant %s is refunded already, so nothing was changed.", e.ID, e.Tenant)
	say(w, e.Story()...)
}

func say(w kit.Text, sentences ...string) {
	for _, sentence := range sentences {
		w.Say("%s", event.Plain(sentence))
	}
}
