package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/admin"
	"github.com/weir-relay/weir/internal/setting"
	"github.com/weir-relay/weir/internal/units"
	"github.com/weir-relay/weir/machine"
)

// listCommand returns weir list, which lists items.
func (a *app) listCommand() *cobra.Command {
	var f machine.Filter
	var states []string
	c := &cobra.Command{
		Use:   "list",
		Short: "List items, newest first",
		Long:  "List items, newest first. With --json, print one line of JSON for each item.",
		Example: `  weir list --attention
  weir list --state rejected --error customer_not_found
  weir list --expired
  weir list --source orders --order-key sub_42 --oldest-first
  weir list --payload-contains '{"meter": "tokens"}'
  weir list --tenant t_42 --limit 10`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if f.States, err = parseStates(states); err != nil {
				return err
			}
			if err := atLeast1("--limit", f.Limit); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				if a.json {
					return machine.EachRecord(ctx, db, f, func(r *machine.Record) error { return a.line(r) })
				}
				return a.list(ctx, db, f)
			})
		},
	}
	flags := c.Flags()
	flags.StringSliceVar(&states, "state", nil, "only items in these `states`, separated by commas")
	flags.BoolVar(&f.Attention, "attention", false, "only items that wait for a person")
	flags.BoolVar(&f.Expired, "expired", false, "only items whose lease has expired, which a relay will take over")
	flags.BoolVar(&f.Abandoned, "include-abandoned", false, "also list abandoned items")
	filterFlags(flags, &f)
	flags.Int64Var(&f.After, "after", 0, "only items with an `id` above this one")
	flags.Int64Var(&f.Before, "before", 0, "only items with an `id` below this one")
	flags.BoolVar(&f.OldestFirst, "oldest-first", false, "list the oldest items first")
	flags.IntVar(&f.Limit, "limit", 50, "maximum number of items")
	return c
}

func (a *app) list(ctx context.Context, db *admin.Database, f machine.Filter) error {
	f.Brief = true
	found, more, err := db.Items(ctx, f)
	if err != nil {
		return err
	}
	a.printItems(found)
	switch {
	case len(found) == 0:
		fmt.Fprintln(a.stderr, "No items match.")
	case more && f.OldestFirst:
		fmt.Fprintf(a.stderr, "There are more items: add --after %d, or raise --limit.\n", found[len(found)-1].ID)
	case more:
		fmt.Fprintf(a.stderr, "There are more items: add --before %d, or raise --limit.\n", found[len(found)-1].ID)
	}
	return nil
}

// filterFlags adds the filters that list shares with the commands that change items.
func filterFlags(flags *pflag.FlagSet, f *machine.Filter) {
	filter := func(to *string, name, usage string) { flags.Var((*nonEmpty)(to), name, usage) }
	filter(&f.Exporter, "exporter", "only items of this `lane`")
	filter(&f.Tenant, "tenant", "only items with this `tenant_key`")
	filter(&f.Kind, "subject-kind", "only items with this `subject_kind`")
	filter(&f.Subject, "subject", "only items with this `subject_ref`")
	filter(&f.Source, "source", "only items of this `source`")
	filter(&f.OrderKey, "order-key", "only items with this `order_key`")
	flags.Func("payload-contains", "only items whose payload contains this `JSON` object", func(text string) error {
		var object map[string]json.RawMessage
		if json.Unmarshal([]byte(text), &object) != nil || len(object) == 0 {
			return errors.New(`write a JSON object with at least one key, such as {"meter": "tokens"}`)
		}
		f.Contains = text
		return nil
	})
	filter(&f.Customer, "customer", "only items for this Stripe `customer`")
	filter(&f.Mapping, "mapping-version", "only items with this mapping `version`")
	filter(&f.Reason, "quarantine-reason", "only items quarantined for this `reason`")
	filter(&f.Error, "error", "only items whose last error begins with this `text`, such as http_500")
}

// nonEmpty is the value of a filter. An empty one, as from a variable that isn't set, would select everything.
type nonEmpty string

func (v *nonEmpty) String() string { return string(*v) }
func (v *nonEmpty) Type() string   { return "string" }

func (v *nonEmpty) Set(text string) error {
	if text == "" {
		return errors.New("it is empty: give it a value, or leave it out")
	}
	*v = nonEmpty(text)
	return nil
}

// parseStates refuses a state that the machine doesn't have.
func parseStates(texts []string) (states []machine.State, err error) {
	for _, text := range texts {
		if err := setting.Known(text, stateNames()); err != nil {
			return nil, usagef("--state %v", err)
		}
		states = append(states, machine.State(text))
	}
	return states, nil
}

func stateNames() (names []string) {
	for _, s := range machine.States {
		names = append(names, string(s))
	}
	return names
}

// printItems prints one line for each item. It shortens texts only on a terminal: programs that read a pipe need all of them.
func (a *app) printItems(found []*machine.Record) {
	if len(found) == 0 {
		return
	}
	cut := func(s string, n int) string {
		if !a.terminal {
			return s
		}
		return short(s, n)
	}
	var rows [][]string
	for _, r := range found {
		rows = append(rows, []string{
			fmt.Sprint(r.ID), string(r.State), r.Exporter, cut(r.TenantKey, 24), cut(r.SubjectRef, 32), r.Mode,
			fmt.Sprint(r.Attempts), units.Age(r.Now.Sub(r.InsertedAt)), cut(r.Reason(), 60),
		})
	}
	table(a.stdout, []string{"ID", "STATE", "EXPORTER", "TENANT", "SUBJECT", "MODE", "ATTEMPTS", "AGE", "REASON"}, rows)
}
