package items

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// listCommand returns weir list, which lists items.
func listCommand() *kit.Command {
	var f inspect.Filter
	var l listing
	var states []string
	var watch bool
	var every time.Duration
	c := &kit.Command{
		Use:   "list",
		Short: "Find, watch or export items, newest first",
		Long: `List the items that match all filters, newest first. Repeat a filter for several values.

To find an outbox row, also a delivered one, use --subject, --subject-contains or --order-key, or
--payload-has if your id is only in the payload. In a large table, add --since and --until: the
search then reads only the items of that time. Raw usage is listed only as sums. To find one
raw event, run weir explain with its event_id.
weir show prints an item's attempts, and what the destination has answered.

--json prints one page, with a line for each item. --format exports all pages.

--watch rereads the page at every --interval. In a terminal it redraws the list. In a pipe it
prints a line for each new or changed item. Changes that don't last until the next read are missed.`,
		Example: `  weir list --attention
  weir list --subject-contains order-17 --since 2h
  weir list --lane stripe --reason-code customer_not_found --age 1h
  weir list --expired
  weir list --source orders --order-key sub_42 --oldest-first
  weir list --payload-has meter=tokens
  weir list --filter 'https://weir.example.com/queue?state=quarantined&tenant=t_42'
  weir list --attention --format csv > queue.csv`,
		Check: func(a *kit.App) (err error) {
			for _, text := range states {
				if err := setting.Known(text, kit.StateNames()); err != nil {
					return action.Inputf("--state %v", err)
				}
				f.States = append(f.States, machine.State(text))
			}
			if f.Limit, err = l.resolve(a); err != nil {
				return err
			}
			if every <= 0 {
				return action.Inputf("--interval must be above 0")
			}
			f.Brief = l.format == ""
			return admin.CheckTimes(f)
		},
		Run: func(ctx context.Context, a *kit.App) error {
			switch {
			case watch:
				return watchItems(ctx, a, f, l.format, every)
			case l.format != "":
				return admin.Export(ctx, a.DB, a.Stdout, l.format, f)
			}
			page, err := admin.List(ctx, a.DB, f)
			if err != nil {
				return err
			}
			printPage(ctx, a, page, f)
			for _, note := range a.DB.TableNotes(ctx) {
				a.Stderr.Say("%s", note)
			}
			return nil
		},
	}
	c.StringSliceVar(&states, "state", nil, "only items in these `states`, separated by commas")
	c.BoolVar(&f.Attention, "attention", false, "only items in the dead-letter queue, which wait for your decision")
	c.BoolVar(&f.InDoubt, "in-doubt", false, "only accepted items that the destination may have ignored as duplicates "+
		"after a failover")
	c.BoolVar(&f.Expired, "expired", false, "only items whose lease has expired, which a relay will take over")
	c.BoolVar(&f.Abandoned, "include-abandoned", false, "also list abandoned items")
	filterFlags(c, &f)
	kit.Alias(&c.FlagSet, "reason", "reason-code") // the commands that act have other uses for these two names
	kit.Alias(&c.FlagSet, "payload", "payload-has")
	c.Int64Var(&f.After, "after", 0, "only items with an `id` above this one")
	c.Int64Var(&f.Before, "before", 0, "only items with an `id` below this one")
	c.BoolVar(&f.OldestFirst, "oldest-first", false, "list the oldest items first")
	c.BoolVar(&watch, "watch", false, "keep the list up to date until you interrupt it")
	c.DurationVar(&every, "interval", 2*time.Second, "how often --watch rereads the list")
	l.flags(c)
	return c
}

// listing holds the flags that say how much of a list to print, and how.
type listing struct {
	limit  int
	format string // "" for text
}

func (l *listing) flags(c *kit.Command) {
	c.IntVar(&l.limit, "limit", 50, "maximum number of rows")
	c.StringVar(&l.format, "format", "", "export in this `format`, csv or ndjson: all rows, unless you set --limit")
}

// resolve settles the format, and returns the limit: 0 for none.
func (l *listing) resolve(a *kit.App) (int, error) {
	switch {
	case l.format != "" && l.format != "csv" && l.format != "ndjson":
		return 0, action.Inputf("--format %q: must be csv or ndjson", l.format)
	case l.format != "" && a.JSON:
		return 0, action.Inputf("use either --format or --json, not both")
	case l.format != "" && !a.Changed("limit"):
		return 0, nil
	case a.JSON:
		l.format = "ndjson"
	}
	return l.limit, kit.AtLeast1("--limit", l.limit)
}

// otherSearches says where else an id may be, which no item has as its subject or key.
func otherSearches(ctx context.Context, a *kit.App, f inspect.Filter) string {
	ids := slices.Concat(f.Subjects, f.SubjectParts)
	if len(ids) == 0 || !event.HasIDs(ctx, a.DB) {
		return " If your id is only in the payload, search with --payload-has key=value."
	}
	return " Raw usage isn't listed here: to find an event by its event_id, run weir explain " + sanitize.Argument(ids[0]) + "."
}

func printPage(ctx context.Context, a *kit.App, p *admin.Page, f inspect.Filter) {
	PrintItems(a, p.Items)
	next := fmt.Sprint("--before ", p.Next)
	if f.OldestFirst {
		next = fmt.Sprint("--after ", p.Next)
	}
	switch {
	case p.Searched > 0:
		a.Stderr.Say("Looked through the payloads of %d items. To go on, add %s.", p.Searched, next)
	case len(p.Items) == 0 && len(f.Subjects)+len(f.SubjectParts)+len(f.OrderKeys) > 0:
		a.Stderr.Say("No items match.%s", otherSearches(ctx, a, f))
	case len(p.Items) == 0:
		a.Stderr.Say("No items match.")
	case p.Next != 0:
		a.Stderr.Say("There are more items: add %s, or raise --limit.", next)
	}
}

// PrintItems prints one line for each item. It shortens texts only on a terminal: programs that read a pipe need all of them.
func PrintItems(a *kit.App, found []*machine.Record) {
	cut := func(s string, n int) string {
		if !a.Terminal {
			return s
		}
		return kit.Short(s, n)
	}
	t := a.Stdout.Table("ID", "STATE", "EXPORTER", "TENANT", "SUBJECT", "MODE", "ATTEMPTS", "AGE", "KIND", "KEY", "REASON")
	for _, r := range found {
		key := "-"
		if r.OrderKey != nil {
			key = *r.OrderKey
		}
		t.Row(
			r.ID, r.State, r.Exporter, cut(r.TenantKey, 24), cut(r.SubjectRef, 32), r.Mode,
			r.Attempts, units.Age(r.Now.Sub(r.InsertedAt)), cut(r.SubjectKind, 24), cut(key, 24), cut(r.Reason(), 60),
		)
	}
	t.PrintBetween("", "")
}
