package usage

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/attach"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func attachCommand() *kit.Command {
	var o attach.Options
	var since string
	var columns, meters []string
	var apply bool
	c := &kit.Command{
		Use:   "attach TABLE",
		Short: "Count the new rows of a table of your own",
		Long: `Count the new rows of one of your tables or views as usage. The command prints the SQL that sets this
up. Add that SQL to your migrations, or run it with --apply. For a new table, prefer weir init
and usage.tables, which also bill changed rows.

The table gets a column weir_xact, which holds the id of the transaction that wrote the row, and an
index on that column. It also gets triggers that record any rows that weir would otherwise miss.

weir reads the table through the view weir.source_NAME, which has the columns of weir.usage. For
each of those columns that your table lacks, give an SQL expression with --map. Existing rows count
only with --since. If your application inserts a row first and completes it later, use --final. If
a row's time is a timestamp without a zone, name the zone with --time-zone.

--meter counts several meters from one row, and --where only some rows. To add a meter later, repeat
the command with one more --meter. The new meter counts rows from then on. The other meters don't change.

A subscriber of logical replication stops if it lacks the new column. So for a published table, the
command names the publication and the fix, and changes nothing until you add --allow-published.

If the table is attached already, the command restores what is missing: the view, its grants, the
index or the triggers. It also points the view at a table that has replaced the attached one.

No statement holds up your application for more than 2 seconds; --apply tries again for a minute. If the
command fails, run it again: it continues where it stopped.`,
		Example: `  weir usage attach public.requests --name api_requests --map tenant_key=account --map at=created_at
  weir usage attach public.calls --map tenant_key=account --map at=ended_at --map dimensions.region=region \
    --meter seconds --meter 'gigabytes=bytes / 1e9' --where 'NOT internal' --apply`,
		Args: cobra.ExactArgs(1),
		Check: func(a *kit.App) (err error) {
			o.Mapping = map[string]string{}
			for _, m := range columns {
				column, sql, ok := strings.Cut(m, "=")
				if !ok || o.Mapping[column] != "" {
					return action.Inputf("--map %s: write COLUMN=SQL once for each column", m)
				}
				o.Mapping[column] = sql
			}
			o.Meters = map[string]string{}
			for _, m := range meters {
				name, sql, _ := strings.Cut(m, "=")
				if o.Meters[name] != "" || count.ValidateMeters(map[string]count.Meter{name: count.DefaultMeter()}) != nil {
					return action.Inputf("--meter %s: write NAME=SQL once for each meter, without spaces in NAME", m)
				}
				o.Meters[name] = cmp.Or(sql, name)
			}
			if a.Changed("since") {
				if o.Since, err = time.Parse(time.RFC3339, since); err != nil {
					if o.Since, err = time.Parse(time.DateOnly, since); err != nil {
						return action.Inputf("--since %s: write a date, which is in UTC, or a time with its zone, such as 2026-03-01T00:00:00Z", since)
					}
				}
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			for name, m := range a.Settings.Usage.Meters {
				if m.Aggregate == "unique" {
					o.Unique = append(o.Unique, name)
				}
			}
			p, err := attach.With(ctx, a.DB, a.Args[0], o)
			if err != nil {
				return err
			}
			return followPlan(ctx, a, p, apply, "New rows of %s are now counted as usage. weir usage status shows them as %s.")
		},
	}
	c.StringVar(&o.Source, "name", "", "`name` of the source, and of its meter unless a column names the meter "+
		"(default: the table's name)")
	c.StringArrayVar(&columns, "map", nil, "`column=SQL` for a column of weir.usage, such as value=tokens or dimensions.model=model; repeatable")
	c.StringArrayVar(&meters, "meter", nil,
		"`name=SQL` for a meter and its value, or just a column's name to use it for both; a NULL value bills nothing; "+
			"repeatable")
	c.StringVar(&o.Where, "where", "", "count only the rows that meet this `condition`, such as 'status < 400'")
	c.StringVar(&o.Final, "final", "", "count a row when this `condition` first holds, such as 'ended_at IS NOT NULL' (default: when it is inserted)")
	c.BoolVar(&o.NoTriggers, "no-triggers", false, "add no triggers; rows that are copied, changed or deleted early then go unnoticed")
	c.StringVar(&o.TimeZone, "time-zone", "",
		"`zone` of a timestamp that has none, such as America/Los_Angeles; needed unless its default names UTC")
	c.BoolVar(&o.AllowPublished, "allow-published", false,
		"add the column although the table is published; first make sure that its subscribers have the column, or "+
			"accept new ones")
	c.StringVar(&since, "since", "", "also count the existing rows from this `time` on, such as 2026-03-01T00:00:00Z")
	c.BoolVar(&apply, "apply", false, "run the SQL instead of printing it")
	return c
}

func detachCommand() *kit.Command {
	var loseUncounted, apply bool
	c := &kit.Command{
		Use:   "detach NAME",
		Short: "Stop counting the rows of a table of your own",
		Long: `Stop counting the rows of a table that is attached or followed, and remove what weir has added to it.
The command prints the SQL for that. --apply runs the SQL, and removes the table from usage.tables.

Usage that is already counted is still billed. Relays have to count the last rows of an attached
table first, and --apply waits up to a minute for that.`,
		Example: `  weir usage detach api_requests --apply`,
		Args:    cobra.ExactArgs(1),
		Run: func(ctx context.Context, a *kit.App) error {
			p, err := attach.Detach(ctx, a.DB, a.Args[0], loseUncounted)
			if err != nil {
				return err
			}
			err = followPlan(ctx, a, p, apply, "Rows of %s no longer count as %s.")
			if _, listed := a.Settings.Usage.Tables[p.Source]; !listed || err != nil {
				return err
			}
			if apply && propose.RemoveTable(a.Settings.File(), p.Source) == nil {
				a.Stderr.Say("Removed usage.tables.%s from %s.", p.Source, a.Settings.File())
			} else {
				a.Stderr.Say("Also remove usage.tables.%s from the settings, or weir migrate up follows the table again.", p.Source)
			}
			return nil
		},
	}
	c.BoolVar(&loseUncounted, "lose-uncounted", false, "detach the table even if some rows aren't counted yet; those "+
		"rows are never billed")
	c.BoolVar(&apply, "apply", false, "run the SQL instead of printing it")
	return c
}

// followPlan prints a plan's SQL for psql. With apply it runs the SQL, and then says done.
func followPlan(ctx context.Context, a *kit.App, p *attach.Plan, apply bool, done string) error {
	if apply {
		if len(p.Lacks) > 0 {
			return action.Inputf("this database role can't run the SQL: %s", strings.Join(p.Lacks, ", "))
		}
		// An index is built outside a transaction, and takes as long as it takes.
		url := a.Settings.Database.URL
		conn, err := connect.Direct(ctx, url.Reveal(), map[string]string{"statement_timeout": "0"}, nil)
		if err != nil {
			return fmt.Errorf("connect to %v: %w: run the SQL that the command prints without --apply", url, err)
		}
		defer conn.Close(context.WithoutCancel(ctx)) //nolint:errcheck // what it did is committed
		if err := attach.Apply(ctx, conn, p, func(step string) { fmt.Fprintln(a.Screen, step) }); err != nil {
			return err
		}
	}
	w := a.Result(p)
	if p.Done {
		w.Say(done, p.Table, p.Source)
		return nil
	}
	for _, lack := range p.Lacks {
		w.Say("-- The role of database.url can't run this: %s.", lack)
	}
	fmt.Fprintln(w, strings.Join(p.Steps, "\n\n"))
	return nil
}
