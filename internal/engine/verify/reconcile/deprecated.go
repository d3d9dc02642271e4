package reconcile

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// Deprecated: use the types that these are aliases of.
type (
	Doubt    = UncertainItem
	Finding  = Comparison
	Reading  = SummaryRequest
	Report   = Examination
	Standing = Status
	Suspect  = ReportedFailure
)

// Deprecated: use InFlight.
const Moving = InFlight

// Deprecated: use RunIfDue.
func (r *Reconciler) Turn(ctx context.Context) (wait time.Duration, err error) {
	return r.RunIfDue(ctx)
}

// Deprecated: use RejectMissing.
func (r *Reconciler) Missing(ctx context.Context, f *Finding, ids []int64, by machine.Operator) error {
	return r.RejectMissing(ctx, f, ids, by)
}

// Deprecated: use RecordReportedFailures.
func NoteSuspects(ctx context.Context, tx pgx.Tx, suspects []Suspect) error {
	return RecordReportedFailures(ctx, tx, suspects)
}

// Deprecated: use Unresolved.
type Open struct {
	ProviderHasMore int64 `json:"provider_has_more"`
	WeirHasMore     int64 `json:"weir_has_more"`
	Unclear         int64 `json:"unclear"`
	Suspects        int64 `json:"suspects"`
}

type querier = interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Deprecated: use CountUnresolved.
func CountOpen(ctx context.Context, db querier, exporter string) (Open, error) {
	all, err := countUnresolved(ctx, db)
	u := all[exporter]
	return Open{u.ProviderHasMore, u.WeirHasMore, u.Unclear, u.ReportedFailures}, err
}

// Refund is usage that weir has taken back, since the provider had it from a lost history and the database hasn't.
//
// Deprecated: Drifts lists the hours that weir has repaired, if Listing.Resolved is set.
type Refund struct {
	Lane, Meter, Customer string
	Hour                  time.Time
	Amount                string
}

const refundsSQL = `
SELECT exporter, meter, customer, hour, trim_scale(value)::text, count(*) OVER ()
  FROM weir.acknowledgements
 WHERE at > now() - $1 * interval '1 second'
   AND value > 0
   AND ` + ledger.CorrectedItemSQL + ` IS NOT NULL
 ORDER BY value DESC, id
 LIMIT $2`

// Refunds returns the largest of the recent refunds, and how many there are.
//
// Deprecated: Drifts lists the hours that weir has repaired, if Listing.Resolved is set.
func Refunds(ctx context.Context, db machine.DB, within time.Duration, limit int) (largest []Refund, total int, err error) {
	rows := fetch.Rows(ctx, db, "read refunds", refundsSQL, within.Seconds(), limit)
	var r Refund
	err = rows.Each([]any{&r.Lane, &r.Meter, &r.Customer, &r.Hour, &r.Amount, &total}, func() error {
		largest = append(largest, r)
		return nil
	})
	return largest, total, err
}
