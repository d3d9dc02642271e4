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
		fix := "if that role isn't the owner of the schema weir, " + MigrateUp + ". Otherwise run: " + f.Detail
		all.Problems = append(all.Problems, lacksPrivileges.New(fix,
			"%s run as %s, who lacks privileges, so usage stays unbilled or writes fail", triggers, f.Role))
	case "misread":
		all.Problems = append(all.Problems, misread.New("rewrite that SQL in usage.tables, and "+MigrateUp,
			"%s may evaluate the SQL in usage.tables differently than a SELECT would, so bills may be wrong: %s",
			triggers, f.Detail))
	case "altered":
		all.Problems = append(all.Problems, misread.New(MigrateUp,
			"%s were created before a column's type or generating expression changed (%s), so bills may be wrong",
			triggers, f.Detail))
	case "inherited", "partition", "not_a_table", "replicated":
		all.Problems = append(all.Problems, unseenWrites(f))
	case "new_schema", "namesake":
		all.Problems = append(all.Problems, unfollowed(f))
	case "owner":
		all.Warnings = append(all.Warnings, Warning{
			Text: triggers + " run as " + f.Role + ", and writes to the table will fail if that role loses its privileges",
			Fix:  MigrateUp + ", which makes the triggers run as " + f.Detail,
		})
	case "superuser":
		all.Warnings = append(all.Warnings, Warning{
			Text: triggers + " run as the superuser " + f.Role + ", and so do any functions or views of " + f.Detail +
				" that usage.tables uses",
			Fix: "make an ordinary role the owner of the schema weir and its objects: see docs/billing/following.md",
		})
	case "zero_price":
		all.Warnings = append(all.Warnings, Warning{
			Text: "the meter " + f.Detail + " treats a missing price as 0, so rows of " + f.Source +
				" that are written before their price exists stay free, and weir can't report them",
			Fix: "remove the coalesce around the subquery in the meter's value, and store a price of 0 for whatever is free",
		})
	case "today_price":
		all.Warnings = append(all.Warnings, Warning{
			Text: "the meter " + f.Detail + " looks up a price in another table, but the rows " +
				"of " + f.Source + " are counters or lack a primary key. So refunds use the current price: if 100 units were " +
				"billed at 2 each and now cost 3, weir refunds 300. Also, if an event without a primary key is written " +
				"before its price exists, it is never billed",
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
		fix = "end the inheritance with `ALTER TABLE … NO INHERIT …`. Then, to bill a child table's rows, move them into the " +
			"followed table, or give the child its own entry in usage.tables, with a `since`. Rows that are already billed, " +
			"or that `weir queue` lists, would be billed twice that way: move those rows in a transaction with `SET LOCAL " +
			"weir.moving = on`"
	case "partition":
		why = "it has become a partition of " + f.Detail
		fix = "put the partitioned table's name into usage.tables." + f.Source + ".table, and " + MigrateUp +
			". Don't rename the entry: weir recognises the rows that it has billed by that name"
	case "replicated":
		why = "logical replication writes to " + f.Detail
		fix = "follow the table on the publisher instead, or stop replicating it to this database"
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
		"if a table isn't meant to be billed, or holds copies of billed rows, put `weir: not billed` into the COMMENT of the "+
			"table or of its schema. Don't add it to usage.tables, which would bill copies twice. If a table's rows were "+
			"never billed and should be, add it to usage.tables with a `since`, and run `weir migrate up`. If that lists the "+
			"rows as unbilled, bill them with `weir usage settle --table ENTRY --why missed`. If each tenant has its own "+
			"schema, see docs/billing/following.md",
		"tables in other schemas have the same name and columns as the table of usage.tables.%s, but their rows aren't billed: %s",
		f.Source, f.Detail)
}
