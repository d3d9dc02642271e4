package follow

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Faults is what is wrong with the triggers of followed tables.
type Faults struct {
	Problems []problem.Case // a bill is wrong, or a write may fail
	Warnings []Warning
}

// Warning is a risk of the set-up. weir migrate up and weir doctor print it, and no alert fires.
type Warning struct {
	Text string
	Fix  string
}

// fault is a row of weir.trigger_faults.
type fault struct {
	Source string
	Role   string
	Kind   string
	Detail string
}

// ReadFaults checks the triggers' role, whether they read what a SELECT reads, and whether rows get past them.
func ReadFaults(ctx context.Context, db fetch.DB) (Faults, error) {
	follows, err := fetch.Value[bool](ctx, db, "check the triggers", `SELECT EXISTS (SELECT FROM weir.followed_meters)`)
	if err != nil || !follows {
		return Faults{}, err
	}
	rows, err := fetch.Structs[fault](ctx, db, "check the triggers", `SELECT * FROM weir.trigger_faults()`)
	var faults Faults
	for _, f := range rows {
		faults.add(f)
	}
	return faults, err
}

func (all *Faults) add(f fault) {
	triggers := "the triggers of the table " + f.Source
	switch f.Kind {
	case "privileges":
		fix := "if that role doesn't own the schema weir, " + MigrateUp + ". Otherwise run: " + f.Detail
		all.Problems = append(all.Problems, lacksPrivileges.New(fix,
			"%s run as %s, who lacks privileges, so usage stays unbilled or writes fail", triggers, f.Role))
	case "misread":
		all.Problems = append(all.Problems, misread.New("rewrite that SQL in usage.tables, and "+MigrateUp,
			"%s don't read what a SELECT reads, so bills may be wrong: %s", triggers, f.Detail))
	case "altered":
		all.Problems = append(all.Problems, misread.New(MigrateUp,
			"%s don't know today's type or expression of %s, so bills may be wrong", triggers, f.Detail))
	case "inherited", "partition", "not_a_table", "replicated":
		all.Problems = append(all.Problems, unseenWrites(f))
	case "new_schema", "namesake":
		all.Problems = append(all.Problems, unfollowed(f))
	case "owner":
		all.Warnings = append(all.Warnings, Warning{
			Text: triggers + " run as " + f.Role + ", and writes will fail if that role loses its rights",
			Fix:  MigrateUp + ", which gives them to " + f.Detail,
		})
	case "superuser":
		all.Warnings = append(all.Warnings, Warning{
			Text: triggers + " run as the superuser " + f.Role + ", and so do any functions or views of " + f.Detail +
				" that usage.tables uses",
			Fix: "let a role that is no superuser own the schema weir and its objects: see docs/billing/following.md",
		})
	case "zero_price":
		all.Warnings = append(all.Warnings, Warning{
			Text: "the meter " + f.Detail + " takes a missing price for 0, so rows of " + f.Source +
				" that are written before their price stay free, and weir can't report them",
			Fix: "remove the coalesce around the lookup, and give what is free a price of 0",
		})
	case "today_price":
		all.Warnings = append(all.Warnings, Warning{
			Text: "the meter " + f.Detail + " looks up its value, but the rows of " + f.Source + " are counters or lack " +
				"a primary key. A refund then has today's price: 100 units that were billed at 2 and cost 3 now refund 300. " +
				"An event without a key that lacks its price isn't billed later",
			Fix: "store the priced amount in the row and bill that column, or give a table of events a primary key",
		})
	}
}

// unseenWrites explains a row of weir.unseen_writes.
func unseenWrites(f fault) problem.Case {
	var why, fix string
	switch f.Kind {
	case "inherited":
		why = "other tables inherit from it: " + f.Detail
		fix = "end that with `ALTER TABLE … NO INHERIT …`. Then move each child's rows into the table, which bills them, " +
			"or give the child an entry of its own in usage.tables, with a `since`. Do neither with rows that are billed " +
			"already, or that `weir queue` offers: move those after `SET LOCAL weir.moving = on`"
	case "partition":
		why = "it has become a partition of " + f.Detail
		fix = "name that table in usage.tables." + f.Source + ".table, and " + MigrateUp +
			". Keep the entry's name, by which weir knows the rows that it has billed"
	case "replicated":
		why = "logical replication writes to " + f.Detail
		fix = "follow the table on the publisher instead, or take it out of the subscription"
	default:
		why = "these are views, foreign or distributed tables: " + f.Detail
		fix = "keep the billed rows in ordinary tables, or have the application insert their usage into weir.usage"
	}
	return unseen.New(fix,
		"the triggers of the table %s don't see all writes, so usage may be unbilled, since %s", f.Source, why)
}

// unfollowed explains a row of weir.unfollowed_namesakes.
func unfollowed(f fault) problem.Case {
	return notFollowed.New(
		"if a table holds copies or moved rows, or isn't meant to be billed, put `weir: not billed` into its comment, or "+
			"into its schema's: an entry would bill such rows twice. Only if its rows were never billed, add an entry to "+
			"usage.tables, with a `since` for them, and run `weir migrate up`. If that lists them as unbilled, "+
			"`weir usage settle --table ENTRY --why missed` bills them. docs/billing/following.md has a recipe for a schema for "+
			"each tenant, which needs no entries",
		"these tables have rows, and the name and columns of usage.tables.%s, but nothing bills them: %s", f.Source, f.Detail)
}
