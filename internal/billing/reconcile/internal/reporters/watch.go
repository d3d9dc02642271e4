package reporters

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// Each round compares a few series as CompareReporters does. The allowance has no room for all customers, so it samples. A job
// that goes on reporting does so for whoever has usage: every other request is for one of the busiest series. The rest take
// turns, in an order that favours nobody. An hour with two reporters becomes a drift, and is settled as those are.
//
// In shadow mode, each round compares one customer that has windows or a row in weir.customers. It compares ten for
// three hours after a cutover, and then one for 35 days, or 70 for max and unique. A job that goes on reporting
// everything is noticed within two rounds; one that reports a few customers, at their turn or on the invoice.

const (
	watchFor   = 35 * 24 * time.Hour // after a cutover: a monthly job has run by then. It doubles for meters that wait for a period
	eagerFor   = 3 * time.Hour       // after a cutover, rounds make eagerTimes as many requests
	eagerTimes = 10
	keptSeries = 20
	watchKind  = "cutovers/" // and the lane, in weir.audits
)

// Watch is what the rounds of a lane have found around cutovers. Every database has it.
type Watch struct {
	Lane     string        `json:"lane"`
	At       time.Time     `json:"at"` // of the latest round
	Interval time.Duration `json:"interval"`
	Error    string        `json:"error,omitempty"`
	// Series is how many are in shadow mode or shortly after a cutover, and Seen how many of them have had their turn.
	Series int `json:"series"`
	Seen   int `json:"seen"`
	// Differ has some series in shadow mode that differed at their latest turn, each with its latest such hour.
	Differ []SeriesSums `json:"differ"`
	// Unlike names the databases whose cutovers aren't those of the first.
	Unlike []string `json:"unlike,omitempty"`
	// Since and Meters select the drifts that follow a cutover.
	Since  time.Time `json:"since"`
	Meters []string  `json:"meters"`
	Turn   string    `json:"turn"` // the place of the latest series in the order of turns

	// Doubled counts this database's unsettled drifts of that kind in which the provider has more, and Example is one.
	Doubled int64         `json:"doubled,omitempty"`
	Example *lane.Key     `json:"example,omitempty"`
	Age     time.Duration `json:"age,omitempty"`
}

const watchesSQL = `
SELECT a.result::jsonb || jsonb_build_object('age', (extract(epoch FROM now() - (a.result ->> 'at')::timestamptz) * 1e9)::bigint,
                                             'doubled', coalesce(d.n, 0), 'example', d.example)
  FROM weir.audits a
  LEFT JOIN LATERAL (
       SELECT count(*) OVER () AS n, jsonb_build_object('mode', mode, 'meter', meter, 'customer', customer, 'hour', hour) AS example
         FROM weir.drifts
        WHERE resolved_at IS NULL AND exporter = a.result ->> 'lane' AND side = 'provider' AND acknowledged_by IS NULL
          AND (a.result -> 'meters')::jsonb ? meter AND hour >= (a.result ->> 'since')::timestamptz
        ORDER BY hour DESC, customer
        LIMIT 1) d ON true
 WHERE starts_with(a.kind, '` + watchKind + `')
 ORDER BY a.kind`

// ReadWatches returns what the rounds of each lane have found around cutovers.
func ReadWatches(ctx context.Context, db machine.DB) ([]Watch, error) {
	return fetch.Values[Watch](ctx, db, "read the comparisons around cutovers", watchesSQL)
}

// cutoversSQL returns a digest of the cutovers, "" if there are none; whether any may still need watching; and the earliest of those.
const cutoversSQL = `
SELECT coalesce(md5(string_agg(jsonb_build_array(meter, tenant_key, extract(epoch FROM at)::text, route, copy)::text, '' ORDER BY meter, tenant_key, at)), ''),
       coalesce(bool_or(recent OR route IS NULL AND NOT isfinite(at) AND NOT ended), false), min(at) FILTER (WHERE recent AND route IS NOT NULL)
  FROM (SELECT *, isfinite(at) AND greatest(at, decided_at) > now() - $1::float8 * interval '1 second' AS recent,
               bool_or(isfinite(at) AND tenant_key = '') OVER (PARTITION BY meter) AS ended
          FROM weir.cutovers) c`

// WatchReporters is a round's part around cutovers. Its failure is stored for weir doctor, and stops nothing else.
func WatchReporters(ctx context.Context, r *lane.Run, round int64) {
	var digests, unlike []string
	var active bool
	var since *time.Time
	err := r.Each(func(d *lane.Shard) error {
		var digest string
		var needs bool
		var earliest *time.Time
		err := d.DB.QueryRow(ctx, cutoversSQL, 2*watchFor.Seconds()).Scan(&digest, &needs, &earliest)
		if digests, active, since = append(digests, digest), active || needs, cmp.Or(since, earliest); digest != digests[0] {
			unlike = append(unlike, d.Label)
		}
		return err
	})
	if pgerr.Is(err, "42501") || err == nil && slices.Max(digests) == "" {
		return // a role that counts no usage need not read them
	}
	var w Watch
	if err == nil {
		err = audit.Recall(ctx, r.Config.DB, watchKind+r.Config.Exporter, &w)
	}
	if err == nil {
		w.Lane, w.At, w.Interval, w.Unlike, w.Error = r.Config.Exporter, r.Shards[0].Now, r.Config.Interval, unlike, ""
		if !active {
			w.Series, w.Seen, w.Differ, w.Meters = 0, 0, nil, nil
		} else if err := sample(ctx, r, round, &w); err != nil {
			w.Error = err.Error()
		}
		if since != nil {
			w.Since = *since
		}
		err = r.Each(func(d *lane.Shard) error {
			return audit.Remember(ctx, d.DB, watchKind+r.Config.Exporter, w)
		})
	}
	if ctx.Err() == nil && (err != nil || w.Error != "") {
		r.Config.Logger.Warn("reconcile: couldn't check what other jobs report on the meters that have a cutover", "error",
			cmp.Or(err, errors.New(w.Error)))
	}
}

// sample compares the series whose turn it is, and notes the results in w.
func sample(ctx context.Context, r *lane.Run, round int64, w *Watch) error {
	list, err := readSeries(ctx, r.Shards)
	if err != nil {
		return err
	}
	now := r.Shards[0].Now
	list = slices.DeleteFunc(list, func(h *cutoverSeries) bool {
		if h.periodic {
			return h.shadow || now.Sub(h.since) > 2*watchFor
		}
		return now.Sub(h.since) > watchFor && !(h.shadow && h.since.IsZero())
	})
	w.Differ = slices.DeleteFunc(w.Differ, func(s SeriesSums) bool {
		return !slices.ContainsFunc(list, func(h *cutoverSeries) bool { return h.shadow && h.Meter == s.Meter && h.Customer == s.Customer })
	})
	if w.Series, w.Seen = len(list), min(w.Seen, len(list)); len(list) == 0 {
		return nil
	}
	var busy []*cutoverSeries
	requests := max(1, int(float64(r.Allowance().Floor())/allowance.Least*r.Config.Interval.Hours()*4))
	eager := false
	for _, h := range list {
		if h.shadow {
			continue
		}
		if !slices.Contains(w.Meters, h.Meter) {
			w.Meters, w.Seen = append(w.Meters, h.Meter), 0
		}
		if eager = eager || now.Sub(h.since) < eagerFor; len(busy) == 0 || h.rows > 0 && len(busy) < eagerTimes {
			busy = append(busy, h)
		}
	}
	if eager {
		requests *= eagerTimes
	}
	left, err := r.Allowance().Lender().Left(ctx)
	if requests = min(requests, left, len(list)); requests == 0 {
		return cmp.Or(err, errors.New("reconcile.read_allowance is used up"))
	}
	if spare, err := r.Allowance().Burst(ctx); !eager && spare == 0 { // periods and invoices need the rest
		return err
	}
	slices.SortFunc(list, func(a, b *cutoverSeries) int { return cmp.Compare(a.place, b.place) })
	next := max(0, slices.IndexFunc(list, func(h *cutoverSeries) bool { return h.place > w.Turn }))
	asked := map[*cutoverSeries]bool{}
	for n := int(round) * requests; len(asked) < requests; n++ {
		var h *cutoverSeries
		if n%2 == 0 && len(busy) > 0 && requests < len(list) {
			h = busy[n/2%len(busy)]
		} else {
			h = list[next%len(list)]
			next, w.Turn, w.Seen = next+1, h.place, min(w.Seen+1, len(list))
		}
		if !asked[h] && err == nil {
			asked[h] = true
			err = watchSeries(ctx, r, h, w)
		}
		if err != nil {
			w.Seen = max(0, w.Seen-1)
			return err
		}
	}
	return nil
}

func watchSeries(ctx context.Context, r *lane.Run, h *cutoverSeries, w *Watch) error {
	s, made, err := compareSeries(ctx, r, h, compare.Scope{}, 1)
	if err = errors.Join(err, r.Allowance().Lender().Spend(ctx, made)); err != nil {
		return err
	}
	w.Differ = slices.DeleteFunc(w.Differ, func(o SeriesSums) bool { return o.Meter == s.Meter && o.Customer == s.Customer })
	if n := len(s.Differ); n > 0 && h.shadow && !proof.Roughly(s.Weir, s.Provider) {
		kept := s
		kept.Differ, kept.Doubled = s.Differ[n-1:], nil
		w.Differ = append([]SeriesSums{kept}, w.Differ[:min(len(w.Differ), keptSeries-1)]...)
	}
	if len(s.Doubled) == 0 {
		return nil
	}
	r.Config.Logger.Error("reconcile: another job still reports after the cutover", "customer", s.Customer, "meter", s.Meter,
		"hours", len(s.Doubled), "hint", "stop that job, and run weir usage compare", "problem", cutover.TwoReporters.Code)
	known := map[lane.Key]bool{}
	err = compare.EachDrift(ctx, r.Shards[:1], compare.Scope{Meter: h.Meter, Customer: h.Customer}, func(d compare.Drift) { known[d.Key] = true })
	for _, d := range s.Doubled {
		if k := h.At(d.Hour.Unix()); err == nil && !known[k] {
			// A level that isn't weir's is a surplus, whether it is higher or lower.
			_, err = r.Shards[0].DB.Exec(ctx, compare.RecordDriftSQL, r.Args(k, string(s.formula),
				d.Weir, d.Provider, "provider", "another job seems to report after the cutover", "[]", r.Config.Interval.Seconds())...)
		}
	}
	return fetch.Wrap("record drift", err)
}
