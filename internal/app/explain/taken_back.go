package explain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
)

// TakenBack is usage that was billed twice for rows of a followed table, and that the comparison has taken back once.
type TakenBack struct {
	Table    string          `json:"table"` // the entry of usage.tables
	Tenant   string          `json:"tenant"`
	Meter    string          `json:"meter"` // weir's
	Quantity decimal.Decimal `json:"quantity"`
	Rows     int64           `json:"rows"`
}

// takenBackSQL adds up what was taken back from the tenants $1, for each of the periods from $2 to $3.
const takenBackSQL = `
SELECT period.n - 1, source, tenant_key, meter, trim_scale(sum(value))::text, count(*)
  FROM weir.repeated_usage r,
       LATERAL (SELECT n FROM unnest($2::timestamptz[], $3::timestamptz[]) WITH ORDINALITY p (begins, ends, n)
                 WHERE r.at >= begins AND r.at < ends
                OFFSET 0) period
 WHERE tenant_key = ANY ($1) AND rebilled_at IS NULL
 GROUP BY 1, 2, 3, 4
 ORDER BY 1, 2, 3, 4`

// takenFromBill is a row of takenBackSQL.
type takenFromBill struct {
	bill int
	TakenBack
}

// readTakenBack gives each bill what was taken back from it, and a note of that. Call it after readTables.
func (r *reader) readTakenBack(ctx context.Context) error {
	var begins, ends []time.Time
	for _, b := range r.Bills {
		begins = append(begins, b.From)
		ends = append(ends, b.To)
	}
	err := r.sources.each(ctx, func(ctx context.Context, d *source) (err error) {
		if len(d.comparisons) > 0 && len(r.Bills) > 0 {
			rows := fetch.Rows(ctx, d.Pool, "read weir.repeated_usage", takenBackSQL, d.tenants, begins, ends)
			d.takenBack, err = fetch.Fields(rows, func(t *takenFromBill) []any {
				return []any{&t.bill, &t.Table, &t.Tenant, &t.Meter, &t.Quantity, &t.Rows}
			})
			d.goOnWithout("weir couldn't read whether it has taken back usage that was billed twice", err)
		}
		return nil
	})
	for _, d := range r.sources.read() {
		for _, t := range d.takenBack {
			b := r.Bills[t.bill]
			ofMeter := b.Meter == t.Meter || b.Meter == r.config.Events[t.Meter]
			ofTenant := len(b.Tenants) == 0 || slices.ContainsFunc(b.Tenants, func(s Share) bool { return s.Name == t.Tenant })
			if ofMeter && ofTenant {
				b.TakenBack = append(b.TakenBack, t.TakenBack)
				b.Notes = append(b.Notes, t.note(d.Label))
			}
		}
	}
	return err
}

func (t TakenBack) note(database string) string {
	command := "weir usage repeats"
	if database != "" {
		command += " --database " + database
	}
	return fmt.Sprintf("Tenant %s was billed twice for %s of the table %s, so weir has taken back %s %s. "+
		"The command %s lists those rows.",
		t.Tenant, units.Plural(t.Rows, "row"), t.Table, units.Thousands(t.Quantity.String()), t.Meter, command)
}
