// Package allowance limits the requests with which relays read from a provider.
//
// A lane has one allowance for any 30 days, for all relays together. weir.reconcilers has what was spent on each day.
// Rounds pace themselves so that what is left would last another 30 days. Old items may use it in a burst, and the
// readers of invoices and billing periods borrow from it.
package allowance

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/machine"
)

// Least is what Stripe gives any account in 30 days, and LeastPerHour the pace that fits it.
const (
	Least        = 10_000
	LeastPerHour = 12
)

// Allowance is that of one lane.
type Allowance struct {
	DB      machine.DB // the first of the databases that bill to the account
	Lane    string
	PerHour int // the fastest pace of the rounds
	Total   int // 0: in proportion to PerHour
}

// Limit returns how many requests any 30 days may have.
func (a Allowance) Limit() int { return cmp.Or(a.Total, a.PerHour*Least/LeastPerHour) }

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
	return machine.Wrap("deduct requests", err)
}

// leftSQL is what is left of $2 requests.
const leftSQL = `greatest(0, $2::bigint - ` + spentSQL + `)`

// roundSQL refills the budget of the rounds, up to an hour's worth, so neither a restart nor another relay starts with
// a full one. It refills at $3 an hour, or so that what is left lasts for 30 days. The first round gets at least $4.
const roundSQL = `
UPDATE weir.reconcilers r
   SET owner = $5,
       passes = passes + 1,
       reads = greatest(CASE WHEN passes = 0 THEN $4::float8 ELSE 0 END,
                        least($3::float8, reads + least($3, ` + leftSQL + ` / 720.0)
                                                  * extract(epoch FROM clock_timestamp() - reads_at) / 3600)),
       reads_at = clock_timestamp()
 WHERE exporter = $1
RETURNING passes, least(floor(reads), ` + leftSQL + `, 1000000)::integer`

// Round records that owner has the turn for a round. It returns the round's number, and how many requests it may make.
func (a Allowance) Round(ctx context.Context, owner string, every time.Duration) (number int64, budget int, err error) {
	pace := float64(a.PerHour)
	err = fetch.Rows(ctx, a.DB, "start a round", roundSQL, a.Lane, a.Limit(), pace, max(1, pace*every.Hours()), owner).
		One(&number, &budget)
	return number, budget, err
}

// Burst returns how many requests old items may take. It leaves a tenth of the allowance, so that rounds go on.
func (a Allowance) Burst(ctx context.Context) (int, error) { return a.left(ctx, a.Limit()/10) }

func (a Allowance) left(ctx context.Context, reserve int) (int, error) {
	const sql = `SELECT ` + leftSQL + ` FROM weir.reconcilers r WHERE exporter = $1`
	return fetch.Value[int](ctx, a.DB, "read the allowance", sql, a.Lane, a.Limit()-reserve)
}

// Lender lends an allowance to other readers of the same account.
type Lender struct{ of Allowance }

// Lender returns the allowance's lender.
func (a Allowance) Lender() Lender { return Lender{of: a} }

// Left returns how many requests others may make. It leaves a fifth of the allowance, rounded up, so that old items are
// still sent and rounds go on. Afterwards the lane has a row in weir.reconcilers.
func (l Lender) Left(ctx context.Context) (int, error) {
	if err := (turn.Task{DB: l.of.DB, Column: turn.Sums, Key: l.of.Lane}).Enrol(ctx); err != nil {
		return 0, machine.Wrap("read the allowance", err)
	}
	return l.of.left(ctx, (l.of.Limit()+4)/5)
}

// Spend deducts requests that were made.
func (l Lender) Spend(ctx context.Context, requests int) error { return l.of.Spend(ctx, requests, 0) }
