package rounds

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// Where the requests don't suffice for all hours, invoices confirm most items. The hours that have waited longest are
// then the least useful to compare, so others come before them.

// stretch is some hours of a series.
type stretch struct {
	Mode, Meter, Customer string
	From, To              time.Time
}

// unexplainedSQL returns the lines of invoices with a difference that weir's items don't explain.
const unexplainedSQL = `
SELECT mode, meter, name, date_trunc('hour', period_start, 'UTC'), period_end
  FROM weir.invoice_lines,
       jsonb_array_elements_text(coalesce(result -> 'aliases', '[]') || to_jsonb(customer)) AS name
 WHERE unsettled
   AND exporter = $1
   AND result @? '$.causes[*].code ? (@ == "more_at_provider" || @ == "less_at_provider")'
 LIMIT 1000`

// sampleSQL returns what one request covers of $2 series with recent usage.
const sampleSQL = `
SELECT mode, meter, customer, max(hour) - ($4::integer - 1) * interval '1 hour', max(hour) + interval '1 hour'
  FROM (SELECT * FROM weir.awaiting ORDER BY id DESC LIMIT $5) a
 WHERE exporter = $1
   AND meter <> ''
   AND hour < $3
 GROUP BY 1, 2, 3
 ORDER BY random()
 LIMIT $2`

const stretchesSQL = `
SELECT e.*
  FROM jsonb_to_recordset($6::text::jsonb)
           AS s ("Mode" text, "Meter" text, "Customer" text, "From" timestamptz, "To" timestamptz),
       LATERAL (SELECT mode, meter, customer, hour, sum(cardinality(items))
                  FROM weir.awaiting a
                 WHERE (a.mode, a.meter, a.customer) = (s."Mode", s."Meter", s."Customer")
                   AND a.hour >= s."From"
                   AND a.hour < s."To"
                   AND ` + comparableSQL + `
                 GROUP BY 1, 2, 3, 4) e
 LIMIT $7`

// sampleAmong is how many of the latest entries a sample is drawn from.
const sampleAmong = 50_000

// hurry makes the first candidates of the hours of lines that differ, and the next ones of a sample.
func (r *Round) hurry(ctx context.Context, removed time.Time, candidates map[lane.Key]*compare.Bucket, items map[lane.Key]int64) error {
	if len(candidates) <= r.Budget {
		return nil
	}
	lines, err := fetch.Structs[stretch](ctx, r.Keeper(), "read invoice lines", unexplainedSQL, r.Config.Exporter)
	if err != nil && !pgerr.Missing(err) {
		return err
	}
	sample, err := r.drawSample(ctx, candidates)
	if err != nil {
		return err
	}
	for rank, stretches := range [][]stretch{lines, sample} {
		if len(stretches) == 0 {
			continue
		}
		text, err := json.Marshal(stretches)
		if err != nil {
			return err
		}
		err = r.Each(func(d *lane.Shard) error {
			var k lane.Key
			var n int64
			rows := fetch.Rows(ctx, d.DB, "list the hours that wait to be compared", stretchesSQL, r.Config.Exporter, r.WarnedMeters(),
				r.Over(), removed, r.Config.Keep.Seconds(), string(text), min(r.Budget*lane.MaxHours, r.Config.MaxItems))
			return rows.Each([]any{&k.Mode, &k.Meter, &k.Customer, &k.Hour, &n}, func() error {
				k.Hour = k.Hour.UTC()
				compare.BucketAt(candidates, k).WaitsSince(time.Unix(int64(rank+1), 0)) // after the items in doubt
				items[k] = max(items[k], n)
				return nil
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// drawSample returns recent usage of one database, if the candidates show that not all hours get compared in time.
func (r *Round) drawSample(ctx context.Context, candidates map[lane.Key]*compare.Bucket) ([]stretch, error) {
	d := r.Shards[rand.IntN(len(r.Shards))]
	for _, b := range candidates {
		if d.Now.Sub(b.Oldest) > compare.SampleAfter {
			found, err := fetch.Structs[stretch](ctx, d.DB, "choose a sample of hours to compare",
				sampleSQL, r.Config.Exporter, r.Half(), r.Over(), lane.MaxHours, sampleAmong)
			return found, d.Wrap(err)
		}
	}
	return nil, nil
}
