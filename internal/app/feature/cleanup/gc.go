package cleanup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// gcCommand returns weir gc, which removes items that finished long ago.
func gcCommand() *kit.Command {
	var keep string
	var force, list bool
	var r purge.Retention
	c := &kit.Command{
		Use:   "gc",
		Short: "Remove items that finished long ago",
		Long: `Remove items that were confirmed or abandoned longer ago than --keep. If you don't reconcile, no
item is ever confirmed: add --include-accepted to remove accepted items too. All other items stay.
Relays compress finished usage items into packs. A pack is removed once all of its items qualify.

While an item exists, enqueueing it again changes nothing. After its removal, weir keeps only its
identity (unique key). If the item is then enqueued again, it is quarantined with the reason
"removed". Stripe accepts events that are up to 35 days old, so --keep must be at least 36 days.

gc also removes the records of Stripe's error reports from weir.inbox, after at least 36 days:
Stripe may repeat a report for 30 days. For your own consumers, see weir inbox prune.

The preview counts the items and prints a token. --yes --token removes exactly these, and none
that have finished since. In a script: weir gc --yes --token "$(weir gc --json | jq -r .token)".

--list prints the items themselves, oldest first, as weir list does, and removes nothing.`,
		Example: `  weir gc --keep 40d
  weir gc --list
  weir gc --keep 90d --include-accepted`,
		Confirm: action.Unsigned,
		Check: func(a *kit.App) (err error) {
			if r.Keep, err = units.ParseDuration(keep); err != nil {
				return action.Inputf("--keep: %v", err)
			}
			if r.Keep < 0 {
				return action.Inputf("--keep %s: must not be negative", keep)
			}
			if r.Keep < config.LeastKeep && !force {
				return action.Inputf("--keep %s: Stripe accepts events that are up to 35 days old, "+
					"and if your application enqueued a removed item again, weir would quarantine it for you to resolve. "+
					"Use 36d or more, or add --force if your application never enqueues an item again that late", keep)
			}
			if list && a.Action.Yes {
				return action.Inputf("--list removes nothing: use either --list or --yes")
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			if list {
				return listRemovable(ctx, a, r)
			}
			return collect(ctx, a, r, keep)
		},
	}
	c.StringVar(&keep, "keep", "40d", "how long to keep finished items")
	c.BoolVar(&r.Accepted, "include-accepted", false, "also remove accepted items, for lanes that you don't reconcile")
	c.BoolVar(&list, "list", false, "list the items that would be removed")
	c.BoolVar(&force, "force", false, "allow --keep below 36 days")
	return c
}

// removingStore returns a store that treats items in doubt as the relays' retention does.
func removingStore(ctx context.Context, db *admin.Database) (purge.Store, error) {
	lanes, err := purpose.Read(ctx, db, db.Settings)
	if err != nil {
		return purge.Store{}, err
	}
	return purge.Store{DB: db, MessageLanes: lanes.MessageLanes()}, nil
}

// listRemovable lists the items that the rules would remove now, a page at a time, oldest first.
func listRemovable(ctx context.Context, a *kit.App, rules ...purge.Retention) error {
	store, err := removingStore(ctx, a.DB)
	if err != nil {
		return err
	}
	listed := 0
	for _, r := range rules {
		for after := int64(0); ; {
			ids, err := store.RemovableIDs(ctx, r, after, 1000)
			if err != nil {
				return err
			}
			page, err := inspect.Records(ctx, a.DB, inspect.Filter{IDs: append([]int64{}, ids...), OldestFirst: true, Limit: len(ids)})
			if err != nil {
				return err
			}
			if len(page) == 0 {
				break
			}
			listed += len(page)
			after = page[len(page)-1].ID
			if !a.JSON {
				items.PrintItems(a, page)
				continue
			}
			for _, item := range page {
				if err := a.Line(item); err != nil {
					return err
				}
			}
		}
	}
	if !a.JSON {
		a.Stderr.Say("Would remove %s. Nothing was changed.", units.Plural(listed, "item"))
	}
	return nil
}

// Handled counts the records of a consumer in weir.inbox that are old enough to be removed.
type Handled struct {
	Consumer string `json:"consumer"`
	Messages int64  `json:"messages"`
}

// Removal says what is old enough to be removed, or what was.
type Removal struct {
	Consumers []Handled         `json:"consumers,omitzero"`
	Detail    []purge.Removable `json:"detail,omitzero"`
	Items     int64             `json:"items"`
	Messages  int64             `json:"messages"`
	Performed bool              `json:"performed"`
	Token     string            `json:"token,omitempty"`
}

// collect removes the items that finished longer than rule.Keep ago, and the old weir.inbox records of weir's own
// consumers. Because items finish all the time, it counts from the time of the preview.
func collect(ctx context.Context, a *kit.App, rule purge.Retention, keep string) (err error) {
	if rule.At, err = a.Action.Time(ctx, a.DB); err != nil {
		return err
	}
	store, err := removingStore(ctx, a.DB)
	if err != nil {
		return err
	}
	detail, err := store.Removable(ctx, rule, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	// Without its record, a message would be handled again, and Stripe sends a report again for up to 30 days.
	before := rule.At.Add(-max(rule.Keep, config.LeastKeep))
	consumers, err := handled(ctx, a.DB, before)
	if err != nil {
		return err
	}
	a.Action.Show(rule.Keep, rule.Accepted, detail, consumers)
	if a.Action.Yes {
		return a.Action.Do(func() error { return remove(ctx, a, store, rule, before, consumers) })
	}
	r := Removal{
		Consumers: append([]Handled{}, consumers...),
		Detail:    append([]purge.Removable{}, detail...),
		Token:     a.Action.Token,
	}
	for _, found := range detail {
		r.Items += found.Items
	}
	for _, h := range consumers {
		r.Messages += h.Messages
	}
	w := a.Result(r)
	for _, h := range r.Consumers {
		w.Say("Would remove %s of %s from weir.inbox.", units.Plural(h.Messages, "handled message"), h.Consumer)
	}
	switch {
	case r.Items > 0:
		t := w.Table("EXPORTER", "STATE", "ITEMS")
		for _, d := range r.Detail {
			t.Row(d.Exporter, d.State, d.Items)
		}
		t.Print()
		a.Offer(w, "\nWould remove %s that finished more than %s ago. Nothing was changed. To do exactly this:", units.Plural(r.Items, "item"), keep)
	case r.Messages > 0:
		a.Offer(w, "Would remove no items. Nothing was changed. To do exactly this:")
	default:
		w.Say("No item finished more than %s ago.", keep)
	}
	return nil
}

// handled counts the old records of weir's own consumers.
func handled(ctx context.Context, db *admin.Database, before time.Time) (found []Handled, err error) {
	var consumers []string
	for name, lane := range db.Settings.Lanes {
		if provider.Of(lane.Type).Reports {
			consumers = append(consumers, reports.Consumer(name))
		}
	}
	slices.Sort(consumers)
	for _, name := range consumers {
		n, err := inbox.CountBefore(ctx, db, name, before)
		if pgerr.Missing(err) {
			return nil, nil // a role that handles no reports needs no right to read weir.inbox
		}
		if err != nil {
			return nil, err
		}
		if n > 0 {
			found = append(found, Handled{name, n})
		}
	}
	return found, nil
}

// removedSpan is the number of ids that one transaction covers.
const removedSpan = 5000

// remove removes items and messages in short transactions.
func remove(
	ctx context.Context, a *kit.App, store purge.Store, r purge.Retention, before time.Time, old []Handled,
) (err error) {
	done := Removal{Performed: true}
	var refused stuckrows.RowErrors
	if done.Items, err = store.RemoveAll(ctx, r, removedSpan); refused.Keep(err) != nil {
		return fmt.Errorf("gc: stopped after removing %s: %w", units.Plural(done.Items, "item"), err)
	}
	for _, h := range old {
		n, err := inbox.ForgetBefore(ctx, a.DB, h.Consumer, before)
		done.Messages += n
		if err != nil {
			return fmt.Errorf("gc: stopped after removing %s: %w", units.Plural(done.Messages, "handled message"), err)
		}
	}
	if len(refused) > 0 {
		return fmt.Errorf("gc: removed %s, but %w", units.Plural(done.Items, "item"), refused)
	}
	w := a.Result(done)
	w.Say("Removed %s.", units.Plural(done.Items, "item"))
	if done.Messages > 0 {
		w.Say("Removed %s from weir.inbox.", units.Plural(done.Messages, "handled message"))
	}
	return nil
}
