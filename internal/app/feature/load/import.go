package load

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/billing/bulk"
	raw "github.com/weir-relay/weir/usage"
)

// importCommand returns weir usage import, which records events from a file.
func importCommand() *kit.Command {
	var o loading
	var target bulk.Import
	c := &kit.Command{
		Use:   "import [FILE|-]",
		Short: "Record events from NDJSON or CSV",
		Long: `Record events from NDJSON, a JSON array, or CSV with a header. weir detects how the file is
written. If it can be read in two ways, nothing is recorded, and the message names a flag.

Keys and columns are tenant_key, meter, value, at, dimensions, key, event_id and source. In CSV
a column such as dimensions.region makes the key region of the dimensions. Each event needs its
time, at.

If the lines are totals, export one for each hour if you can. weir can't split a day's total, so
it refuses the total for the day on which a customer subscribes.

Running the same file again, after a crash or by mistake, changes nothing. An event is recognised
by its source and event_id, or if it has no event_id, by its content and the file's name. So give
each file a name of its own, and keep that name when you add, remove or correct lines. weir refuses
a file whose lines it has already recorded under another name.

If you download an export again and its numbers have changed, add --restate. weir then records
the differences, and takes back the lines that are gone.`,
		Example: `  weir usage import events.ndjson
  weir usage import events.csv --errors bad.ndjson
  weir usage import calls.csv --meter input=tokens_in --meter output=tokens_out --where status=ok
  weir usage import 'daily (1).csv' --name daily --restate
  psql -c "COPY (…) TO STDOUT CSV HEADER" | weir usage import - --name march`,
		Args: cobra.MaximumNArgs(1),
		On:   kit.SettingsOnly,
		Run: func(ctx context.Context, a *kit.App) error {
			rules, now := lanes.Rules(a.Settings), time.Now()
			target.Rules = rules
			target.Billable = func(e raw.Event) error { return e.Billable(rules[e.Meter], now) }
			return loadFile(ctx, a, o, bulk.EventsOf(rules), &target)
		},
	}
	o.flags(c, wording{things: "events", done: "recorded", kept: "recorded", other: "other content"})
	c.StringVar(&o.Tenant, "tenant", "", "`tenant_key` of all lines")
	c.StringArrayVar(&o.Meters, "meter", nil,
		"`NAME` of the meter of all lines. Or NAME=COLUMN to bill that column's value, or NAME=1 to count lines; repeat "+
			"these two for several meters")
	c.StringArrayVar(&o.Where, "where", nil,
		"take only lines with `COLUMN=VALUE` or COLUMN!=VALUE; write METER:COLUMN=VALUE to filter for one meter only; "+
			"repeatable")
	c.BoolVar(&o.IgnoreOthers, "ignore-others", false, "leave out all unknown columns")
	c.StringVar(&target.Name, "name", "", "`name` by which the file is recognised (default: the file's name)")
	c.BoolVar(&target.Append, "append", false, "record the file's unrecognised lines as new events, even if they "+
		"may repeat or correct recorded ones; a repeat is then billed twice")
	c.BoolVar(&target.Backfill, "backfill", false, "confirm that events older than usage.dedupe_window aren't recorded yet")
	c.BoolVar(&target.WholeDays, "whole-days", false, "bill each day's total at the time that its line has, even if the "+
		"customer subscribed or changed during that day")
	c.BoolVar(&target.Restate, "restate", false, "the file replaces earlier imports of the same name: record only the "+
		"differences")
	c.InstantVar(&target.RestateFrom, "restate-from", "like --restate, but only for usage from this `time` on")
	return c
}
