package cleanup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// inboxCommand returns weir inbox, which shows and removes the records of handled messages.
func inboxCommand() *kit.Command {
	status := &kit.Command{
		Use:   "status",
		Short: "Count the records of each consumer",
		Run:   listConsumers,
	}
	return kit.Group("inbox", "Show or prune the records of messages that consumers have handled",
		status, inboxPruneCommand())
}

// Consumer is a line of weir inbox status.
type Consumer struct {
	inbox.Consumer
	Keep string `json:"keep,omitempty"` // from the settings; "" if relays don't prune it
}

func listConsumers(ctx context.Context, a *kit.App) error {
	found, err := inbox.Consumers(ctx, a.DB)
	if err != nil {
		return err
	}
	all := make([]Consumer, len(found))
	for i, c := range found {
		all[i].Consumer = c
		if set, ok := a.Settings.Inbox.Consumers[c.Name]; ok {
			all[i].Keep = units.Duration(set.Keep)
		}
	}
	t := a.Result(all).Table("CONSUMER", "MESSAGES", "OLDEST", "NEWEST", "KEEP")
	for _, c := range all {
		t.Row(c.Name, c.Messages, c.Oldest, c.Newest, cmp.Or(c.Keep, "–"))
	}
	t.PrintOr("The inbox is empty.")
	return nil
}

func inboxPruneCommand() *kit.Command {
	var keep time.Duration
	c := &kit.Command{
		Use:   "prune [CONSUMER…]",
		Short: "Remove old records of handled messages",
		Long: `Remove old records of the consumers that you name, or of those in inbox.consumers. Relays prune
the consumers in inbox.consumers by themselves, every hour.

If a message is repeated after its record is gone, the consumer applies it again. So keep records
for longer than a sender, a broker or a person who replays a topic may repeat a message.

The preview counts the records and prints a token. --yes --token removes these, and none that
have become old enough since.`,
		Example: `  weir inbox prune billing --keep 40d`,
		Args:    cobra.ArbitraryArgs,
		Confirm: action.Unsigned,
		Run:     func(ctx context.Context, a *kit.App) error { return prune(ctx, a, keep) },
	}
	c.Func("keep", "`duration` for which records stay (default: as in inbox.consumers)", func(text string) (err error) {
		if keep, err = units.ParseDuration(text); err == nil && keep <= 0 {
			return errors.New("must be above zero")
		}
		return err
	})
	return c
}

// Pruning says which records of weir.inbox are old enough to be removed, or which were.
type Pruning struct {
	Consumers []Pruned `json:"consumers"`
	Performed bool     `json:"performed"`
	Token     string   `json:"token"`
}

// Pruned counts a consumer's records from before a time.
type Pruned struct {
	Handled
	Before time.Time `json:"before"`
}

// prune removes the consumers' records that are older than keep, or if that is 0, than the settings allow.
func prune(ctx context.Context, a *kit.App, keep time.Duration) error {
	keeps, err := keepsOf(a.DB, a.Args, keep)
	if err != nil {
		return err
	}
	at, err := a.Action.Time(ctx, a.DB)
	if err != nil {
		return err
	}
	a.Action.Show(keeps) // not the counts: a relay may have removed some of these records since
	if err := a.Action.Stale(); err != nil {
		return err
	}
	p := Pruning{Performed: a.Action.Yes, Token: a.Action.Token}
	do := inbox.CountBefore
	verb := "Would remove"
	if p.Performed {
		do = inbox.ForgetBefore
		verb = "Removed"
	}
	for name, keep := range sorted.Map(keeps) {
		before := at.Add(-keep).UTC()
		n, err := do(ctx, a.DB, name, before)
		if err != nil {
			return fmt.Errorf("prune: %w", err)
		}
		p.Consumers = append(p.Consumers, Pruned{Handled{name, n}, before})
	}
	w := a.Result(p)
	for _, c := range p.Consumers {
		w.Say("%s %s of %s from before %s.", verb, units.Plural(c.Messages, "handled message"), c.Consumer, c.Before)
	}
	if !p.Performed {
		a.Offer(w, "\nNothing was changed. To do exactly this:")
	}
	return nil
}

// keepsOf returns how long the records of each consumer stay.
func keepsOf(db *admin.Database, consumers []string, keep time.Duration) (map[string]time.Duration, error) {
	set := db.Settings.Inbox.Consumers
	if len(consumers) == 0 {
		consumers = slices.Sorted(maps.Keys(set))
	}
	if len(consumers) == 0 {
		return nil, action.Inputf("no consumer is selected: run weir inbox prune CONSUMER --keep DURATION, " +
			"or set inbox.consumers. weir inbox status lists the consumers")
	}
	keeps := map[string]time.Duration{}
	for _, name := range consumers {
		keeps[name] = cmp.Or(keep, set[name].Keep)
		if keeps[name] == 0 {
			return nil, action.Inputf("consumer %q is not in inbox.consumers: add --keep", name)
		}
		if repeats := db.Settings.Repeats(name); keeps[name] <= repeats {
			return nil, action.Inputf("--keep %s: consumer %q may receive a message again for up to %s, "+
				"and would apply it twice if its record were gone. Choose a longer --keep",
				units.Duration(keep), name, units.Duration(repeats))
		}
	}
	return keeps, nil
}
