package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/retention"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/purge"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// This file finds what keeps merging from saving disk space: too few requests for sums, and indexes that stay large.

// Space that merging doesn't save is worth a note from the first of these sizes on, and a warning from the second.
const (
	notableWaste = 10 << 20
	largeWaste   = 10 << 30
)

func (d *Doctor) merging(ctx context.Context, rules []purge.Retention) {
	if d.Config.Usage.MergeAfter == 0 {
		return
	}
	for _, rule := range rules {
		// The first database keeps the allowance.
		if d.Config.First() && merges(d.Config, rule.Lane) && d.Config.Usage.MergeAfter < month {
			if err := d.confirmingPace(ctx, rule.Lane); !pgerr.Missing(err) {
				d.failed("disk", err)
			}
		}
	}
	d.failed("disk", d.thinnedIndexes(ctx))
}

// confirmingPace says what it costs if sums can't confirm a lane's items before they are due to be merged.
func (d *Doctor) confirmingPace(ctx context.Context, lane string) error {
	c := d.Config
	series, err := ledger.Part{DB: d.db, Lane: lane}.MergeableADay(ctx)
	if err != nil || len(series) == 0 {
		return err
	}
	reads := lanes.Allowance(c, d.db, lane)
	limit, err := reads.Limit(ctx)
	if err != nil {
		return err
	}
	perHour, err := reads.Pace(ctx)
	if err != nil {
		return err
	}
	databases := max(1, len(c.Labels())) // the others are taken to be like this one
	// One request covers only so many hours.
	within := min(c.Usage.MergeAfter.Hours(), reconcile.MaxHours)
	inTime := min(len(series), int(perHour*within)/requestsForSum(c, lane)/databases)

	waiting := series // a fixed pace takes the oldest hours, so all series fall behind
	if reads.Daily || inTime == len(series) {
		waiting = series[inTime:]
	}
	var bytes float64
	for _, perDay := range waiting {
		bytes += perDay * (month - c.Usage.MergeAfter).Hours() / 24 * earlyItemBytes
	}
	if bytes < notableWaste {
		return nil
	}
	cause := "reconcile.requests_per_hour"
	fix := "remove reconcile.requests_per_hour, so that the pace follows the need"
	if reads.Daily {
		daily := len(series) * databases * requestsForSum(c, lane)
		cause = "the read allowance of " + units.Thousands(fmt.Sprint(limit)) + " requests"
		fix = allowanceFix(c, limit+allowanceForDaily*daily)
	}
	d.add("disk", wasteLevel(bytes), fix, "lane %s: %s confirms only about %s of %s pairs of customer and meter within "+
		"usage.merge_after. Items that wait for their invoice aren't merged, which takes up to %s more", lane, cause,
		units.Thousands(fmt.Sprint(inTime)), units.Thousands(fmt.Sprint(len(series))), roughBytes(bytes))
	return nil
}

// allowanceForDaily is the allowance that pays for a daily request, since rounds get up to two thirds of it.
const allowanceForDaily = 50

// requestsForSum returns what the sums of a series take. A customer who may have several names is looked up first.
func requestsForSum(c *config.Config, lane string) int {
	if c.Billing(lane).Aliases {
		return 2
	}
	return 1
}

func allowanceFix(c *config.Config, needed int) string {
	fix := fmt.Sprintf("set reconcile.read_allowance to %d if the provider allows that, or give your busiest meters a longer every", needed)
	if c.Reconcile.Allowance == 0 {
		fix += ". The allowance also grows by itself with your paying customers"
	}
	return fix + ": see docs/billing/invoices.md#the-read-allowance"
}

// thinnedSQL returns those of the indexes $1 that are over four times as large as their table's rows need, and by how
// many bytes they exceed that need. A row needs 45 bytes at most.
const thinnedSQL = `
SELECT name, (size - needed)::float8
  FROM unnest($1::text[]) name, LATERAL (
       SELECT pg_relation_size(i.indexrelid) AS size, 45 * t.reltuples AS needed
         FROM pg_index i
         JOIN pg_class t ON t.oid = i.indrelid
        WHERE i.indexrelid = to_regclass('weir.' || name) AND t.reltuples > 0) i
 WHERE size > 4 * needed`

// thinnedIndexes says when it is worth rebuilding the indexes that merging has left nearly empty. Only their owner may.
func (d *Doctor) thinnedIndexes(ctx context.Context) error {
	var commands []string
	var index string
	var bytes, total float64
	rows := fetch.Rows(ctx, d.db, "measure the indexes", thinnedSQL, retention.ThinnedIndexes())
	err := rows.Each([]any{&index, &bytes}, func() error {
		commands = append(commands, "REINDEX INDEX CONCURRENTLY weir."+index+";")
		total += bytes
		return nil
	})
	if err != nil || total < notableWaste {
		return err
	}
	d.add("disk", wasteLevel(total), "have the owner run, one at a time and beside the relays: "+strings.Join(commands, " "),
		"merged items have left about %s unused in indexes, which vacuum can't free", roughBytes(total))
	return nil
}

func wasteLevel(bytes float64) Level {
	if bytes >= largeWaste {
		return Warn
	}
	return Note
}
