package count

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// What the provider lacks is emitted once, in the window to which it belongs; where that isn't clear, nothing is.
func TestCorrect(t *testing.T) {
	pgtest.LongCore(t)
	const hour, end = "2026-03-10T12:00:00Z", "2026-03-10T13:00:00Z"
	for name, tt := range map[string]struct {
		meter, usage, edge string
		want               string // the items of the correction
	}{
		"one window":          {`'sum', '{}'`, "t api 5 2026-03-10T12:10:00Z", "", "api/" + hour + "/" + end + "/1000002 3 2026-03-10T12:10:00Z"},
		"a last value":        {`'last', '{}'`, "t api 5 2026-03-10T12:10:00Z", "", "api/" + hour + "/" + end + "/1000002 5 2026-03-10T12:10:01Z"},
		"several series":      {`'sum', '{n}'`, "t api 5 2026-03-10T12:10:00Z {\"n\":1}\n t api 6 2026-03-10T12:10:00Z {\"n\":2}", "", ""},
		"two billing periods": {`'sum', '{}'`, "t api 5 2026-03-10T12:10:00Z\n t api 6 2026-03-10T12:40:00Z", "2026-03-10T12:30:00Z", ""},
		"a highest value":     {`'max', '{}'`, "t api 5 2026-03-10T12:10:00Z", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, mode, grace, every, aggregate, dimensions) VALUES ('api', 'test', '0', '1 minute', `+tt.meter+`)`)
			if tt.edge != "" {
				db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1::text::timestamptz)`, tt.edge)
			}
			c := cutter(t, db.URL())
			if emitted(t, db, c, tt.usage) == "" {
				t.Fatal("nothing was emitted")
			}
			var items []int64
			if err := db.Pool().QueryRow(t.Context(), `SELECT array_agg(id) FROM weir.outbox`).Scan(&items); err != nil {
				t.Fatal(err)
			}
			correct := func() (corrected bool) {
				err := pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) (err error) {
					corrected, err = Correct(t.Context(), tx, items, decimal.NewFromInt(-3))
					return err
				})
				if err != nil {
					t.Fatal(err)
				}
				return corrected
			}
			if got := correct(); got != (tt.want != "") {
				t.Errorf("corrected: %v", got)
			}
			if correct() {
				t.Error("it corrects the same items again")
			}
			if got := emitted(t, db, c, ""); got != tt.want {
				t.Errorf("want\n%s\ngot\n%s", tt.want, got)
			}
			audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
			if err != nil || len(audits) != 1 || audits[0].Drift() || audits[0].Total != audits[0].Emitted {
				t.Errorf("got %+v, %v", audits, err)
			}
			if a := audits[0]; name == "one window" && (a.ItemsValue != "8" || a.Corrected != "3") {
				t.Errorf("want items of 8, 3 of them not billed, got %+v", a)
			}
		})
	}
}
