package bills

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// explainEvent is weir explain for a name that no tenant, customer or invoice has.
func explainEvent(ctx context.Context, a *kit.App, all shards.Set, name string, csv bool) error {
	found, err := event.Find(ctx, all, event.Query{ID: name, Patience: time.Minute})
	switch {
	case err != nil:
		return fmt.Errorf("%w named %q, and the search for an event has failed: %w", explain.ErrNotFound, name, err)
	case len(found.Events) == 0:
		return fmt.Errorf("%w named %q, and finds no event with that id.%s", explain.ErrNotFound, found.Name, found.Advice())
	case csv:
		return action.Inputf("--csv is for a customer or an invoice, and this is the id of an event: use --json")
	}
	w := a.Result(found)
	for i, e := range found.Events {
		if i > 0 {
			w.Say("")
		}
		printEvent(w, e)
	}
	for _, sentence := range found.Incomplete {
		w.Say("INCOMPLETE: %s", event.Plain(sentence))
	}
	return nil
}

func printEvent(w kit.Text, e *event.Event) {
	w.Say("Event %s: %s of tenant %s, used at %s", e.ID, e.Amount(e.Quantity), e.Tenant, e.At)
	var item string
	if e.Item != 0 {
		item = fmt.Sprint(e.Item)
	}
	if facts := action.Selection("customer", e.Customer, "dimensions", e.Dimensions, "source", e.Source, "item", item,
		"database", e.Database); facts != "" {
		w.Say("  %s", strings.ToUpper(facts[:1])+facts[1:])
	}
	for _, sentence := range e.Story() {
		w.Say("  %s", event.Plain(sentence))
	}
	if e.NoRefund != "" {
		w.Say("  The event can't be refunded. %s", event.Plain(e.NoRefund))
	} else if e.Refundable() && e.Standing == event.Open {
		w.Say("  To refund it, so that the invoice doesn't charge for it: %s", e.Command())
	} else if e.Refundable() {
		w.Say("  To refund it: %s", e.Command())
	}
}
