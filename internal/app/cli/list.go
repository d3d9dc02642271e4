package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// listCommand returns weir list, which lists items.
func listCommand() *Command {
	var f machine.Filter
	var l listing
	var states []string
	var watch bool
	var every time.Duration
	c := &Command{
		Use:   "list",
		Short: "List, watch or export items, newest first",
		Long: `List the items that match all filters, newest first. Repeat a filter for several values.

--json prints one page, with a line for each item. --format exports all pages.

--watch rereads the page at every --interval. In a terminal it redraws the list. In a pipe it
prints a line for each new or changed item. Changes that don't last until the next read are missed.`,
		Example: `  weir list --attention
  weir list --lane stripe --reason-code customer_not_found --age 1h
  weir list --expired
  weir list --source orders --order-key sub_42 --oldest-first
  weir list --payload-has meter=tokens
  weir list --filter 'https://weir.example.com/queue?state=quarantined&tenant=t_42'
  weir list --attention --format csv > queue.csv`,
		Check: func(a *app) (err error) {
			if err := addStates(&f, states); err != nil {
				return err
			}
			if f.Limit, err = l.resolve(a); err != nil {
				return err
			}
			if every <= 0 {
				return usagef("--interval must be above 0")
			}
			f.Brief = l.format == ""
			return nil
		},
		Run: func(ctx context.Context, a *app) error {
			switch {
			case watch:
				return a.watchItems(ctx, f, l.format, every)
			case l.format != "":
				return admin.Export(ctx, a.DB, a.stdout, l.format, f)
			}
			page, err := admin.List(ctx, a.DB, f)
			if err == nil {
				a.printPage(page, f)
			}
			return err
		},
	}
	c.StringSliceVar(&states, "state", nil, "only items in these `states`, separated by commas")
	c.BoolVar(&f.Attention, "attention", false, "only items that wait for a person")
	c.BoolVar(&f.InDoubt, "in-doubt", false, "only accepted items that the destination may have from before a failover, with other content")
	c.BoolVar(&f.Expired, "expired", false, "only items whose lease has expired, which a relay will take over")
	c.BoolVar(&f.Abandoned, "include-abandoned", false, "also list abandoned items")
	filterFlags(c, &f)
	alias(&c.FlagSet, "reason", "reason-code") // the commands that act have other uses for these two names
	alias(&c.FlagSet, "payload", "payload-has")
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

func (l *listing) flags(c *Command) {
	c.IntVar(&l.limit, "limit", 50, "maximum number of rows")
	c.StringVar(&l.format, "format", "", "export in this `format`, csv or ndjson: all rows, unless you set --limit")
}

// resolve settles the format, and returns the limit: 0 for none.
func (l *listing) resolve(a *app) (int, error) {
	switch {
	case l.format != "" && l.format != "csv" && l.format != "ndjson":
		return 0, usagef("--format %q: must be csv or ndjson", l.format)
	case l.format != "" && a.json:
		return 0, usagef("use either --format or --json, not both")
	case l.format != "" && !a.Changed("limit"):
		return 0, nil
	case a.json:
		l.format = "ndjson"
	}
	return l.limit, atLeast1("--limit", l.limit)
}

func (a *app) printPage(p *admin.Page, f machine.Filter) {
	a.printItems(p.Items)
	next := fmt.Sprint("--before ", p.Next)
	if f.OldestFirst {
		next = fmt.Sprint("--after ", p.Next)
	}
	switch {
	case p.Searched > 0:
		a.stderr.Say("Looked through the payloads of %d items. To go on, add %s.", p.Searched, next)
	case len(p.Items) == 0:
		a.stderr.Say("No items match.")
	case p.Next != 0:
		a.stderr.Say("There are more items: add %s, or raise --limit.", next)
	}
}

// printItems prints one line for each item. It shortens texts only on a terminal: programs that read a pipe need all of them.
func (a *app) printItems(found []*machine.Record) {
	cut := func(s string, n int) string {
		if !a.terminal {
			return s
		}
		return short(s, n)
	}
	t := a.stdout.Table("ID", "STATE", "EXPORTER", "TENANT", "SUBJECT", "MODE", "ATTEMPTS", "AGE", "REASON")
	for _, r := range found {
		t.Row(
			r.ID, r.State, r.Exporter, cut(r.TenantKey, 24), cut(r.SubjectRef, 32), r.Mode,
			r.Attempts, units.Age(r.Now.Sub(r.InsertedAt)), cut(r.Reason(), 60),
		)
	}
	t.PrintBetween("", "")
}
