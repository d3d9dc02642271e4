// Package allowance limits the requests with which relays read from a provider.
//
// A lane has one allowance for any 30 days, for all relays together. weir.reconcilers has what was spent on each day.
// Each reader leaves a reserve for the more important ones: billing periods come first, then invoices, then sums.
package allowance

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/machine"
)

// Least is what Stripe gives any account in 30 days, and LeastPerHour the pace that fits it. PerPayment is what it
// gives for each transaction.
const (
	Least        = 10_000
	LeastPerHour = 12
	PerPayment   = 500
)

// What each reader leaves of the allowance, in percent. Periods may use all of it.
const (
	afterInvoices = 20
	afterRounds   = 25
	afterBursts   = 30
)

// Allowance is that of one lane.
type Allowance struct {
	DB      machine.DB // the first of the databases that bill to the account
	Lane    string
	PerHour int // the fastest pace of the rounds
	Total   int // 0: two fifths of the provider's allotment, and at least Floor
}

// Floor returns how many requests any 30 days may have, whatever the provider's allotment.
func (a Allowance) Floor() int { return cmp.Or(a.Total, a.PerHour*Least/LeastPerHour) }

// recentSQL has the days of r, a row of weir.reconcilers, that count towards the allowance.
const recentSQL = `jsonb_each_text(r.spent) AS s (day, requests)
 WHERE s.day::date >= (now() AT TIME ZONE 'UTC')::date - 30`

// spentSQL is how many requests those days had.
const spentSQL = `(SELECT coalesce(sum(s.requests::bigint), 0)::bigint FROM ` + recentSQL + `)`

const spendSQL = `
UPDATE weir.reconcilers r
   SET reads = greatest(0, r.reads - $3::integer),
       spent = (SELECT jsonb_object_agg(day, requests)
                  FROM (SELECT day, sum(requests) AS requests
                          FROM (SELECT s.day, s.requests::bigint FROM ` + recentSQL + `
                                 UNION ALL
                                SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD'), $2::bigint) days
                         GROUP BY day) summed)
 WHERE r.exporter = $1`

// Spend deducts requests, even if ctx has ended. paced is how many of them also count towards the pace of the rounds.
func (a Allowance) Spend(ctx context.Context, requests, paced int) error {
	if requests == 0 {
		return nil
	}
	_, err := a.DB.Exec(context.WithoutCancel(ctx), spendSQL, a.Lane, requests, paced)
	return fetch.Wrap("deduct requests", err)
}

// limitSQL is how many requests any 30 days may have: $2, or more if it follows the allotment ($3).
const limitSQL = `greatest($2::bigint, CASE WHEN $3 THEN r.allotment * 2 / 5 END)`

// leftSQL is what is left above a reserve of $4 percent.
const leftSQL = `greatest(0, ` + limitSQL + ` * (100 - $4::integer) / 100.0 - ` + spentSQL + `)`

// paceSQL is how many requests an hour the rounds get: at most $5, and ever fewer until three fifths of the
// allowance are spent. While invoices confirm the items, and no setting asks for more ($6), they take an eighth of the
// allotment. All readers together then use less than half of even the least one.
const paceSQL = `least($5::float8,
       greatest(0, ` + limitSQL + ` - ` + spentSQL + ` / 0.6) / 720,
       CASE WHEN $6 AND r.invoices_at > now() - interval '2 days' THEN greatest($2, r.allotment) / 8.0 / 720 END)`

// paceArgs returns the six arguments of paceSQL and leftSQL, and more.
func (a Allowance) paceArgs(more ...any) []any {
	samples := a.Total == 0 && a.PerHour == LeastPerHour
	return append([]any{a.Lane, a.Floor(), a.Total == 0, afterRounds, float64(a.PerHour), samples}, more...)
}

// Pace returns how many requests an hour the rounds get now, or will get at first. It changes nothing.
func (a Allowance) Pace(ctx context.Context) (perHour float64, err error) {
	const sql = `
SELECT coalesce((SELECT least(` + paceSQL + `, ` + leftSQL + `) FROM weir.reconcilers r WHERE exporter = $1), $5)`
	return fetch.Value[float64](ctx, a.DB, "read how many requests to the provider are left", sql, a.paceArgs()...)
}

// roundSQL refills the budget of the rounds, up to an hour's worth, so neither a restart nor another relay starts with
// a full one. The first round gets at least $8.
const roundSQL = `
UPDATE weir.reconcilers r
   SET owner = $7,
       passes = passes + 1,
       reads = greatest(CASE WHEN passes = 0 THEN $8::float8 ELSE 0 END,
                        least($5::float8, reads + ` + paceSQL + ` * extract(epoch FROM clock_timestamp() - reads_at) / 3600)),
       reads_at = clock_timestamp()
 WHERE exporter = $1
RETURNING passes, floor(least(reads, ` + leftSQL + `, 1000000))::integer`

// Round records that owner has the turn for a round. It returns the round's number, and how many requests it may make.
func (a Allowance) Round(ctx context.Context, owner string, every time.Duration) (number int64, budget int, err error) {
	first := max(1, float64(a.PerHour)*every.Hours())
	err = fetch.Rows(ctx, a.DB, "start a round", roundSQL, a.paceArgs(owner, first)...).One(&number, &budget)
	return number, budget, err
}

// Burst returns how many requests old items may take at once.
func (a Allowance) Burst(ctx context.Context) (int, error) {
	left, err := a.left(ctx, afterBursts)
	return int(math.Ceil(left)), err
}

func (a Allowance) left(ctx context.Context, reserve int) (float64, error) {
	const sql = `SELECT ` + leftSQL + ` FROM weir.reconcilers r WHERE exporter = $1`
	return fetch.Value[float64](ctx, a.DB, "read how many requests to the provider are left", sql, a.Lane, a.Floor(), a.Total == 0, reserve)
}

// Lender lends an allowance to other readers of the same account.
type Lender struct {
	of      Allowance
	reserve int
}

// Lender returns the lender for invoices.
func (a Allowance) Lender() Lender { return Lender{of: a, reserve: afterInvoices} }

// ForPeriods returns the lender for billing periods, which leaves no reserve.
func (l Lender) ForPeriods() Lender { return Lender{of: l.of} }

// Left returns how many requests may be made. Afterwards the lane has a row in weir.reconcilers.
func (l Lender) Left(ctx context.Context) (int, error) {
	if err := (joblease.Task{DB: l.of.DB, Column: joblease.Sums, Key: l.of.Lane}).Enrol(ctx); err != nil {
		return 0, fetch.Wrap("read how many requests to the provider are left", err)
	}
	left, err := l.of.left(ctx, l.reserve)
	return int(left), err
}

// Spend deducts requests that were made.
func (l Lender) Spend(ctx context.Context, requests int) error { return l.of.Spend(ctx, requests, 0) }
