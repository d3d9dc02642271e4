package count

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func writeOff(t *testing.T, db *pgtest.DB, f HeldFilter) (off []WrittenOff) {
	t.Helper()
	commit(t, db, func(tx pgx.Tx) (err error) {
		off, err = WriteOff(t.Context(), tx, f)
		return err
	})
	return off
}

// noRows leaves nothing by which a window could be divided.
const noRows = `SET LOCAL session_replication_role = replica; DELETE FROM weir.usage; RESET session_replication_role; `

// A held window isn't due again for hours, but the next cut after its cause is gone sends it.
func TestHeldWindowsRest(t *testing.T) {
	pgtest.LongCore(t)
	const rows = "t api 1 2026-03-10T12:10:00Z {\"n\":1}\n t api 2 2026-03-10T12:20:00Z {\"n\":2}"
	for held, tt := range map[string]struct{ cause, fix string }{
		"no_customer": {`UPDATE weir.meters SET needs_customer = true`, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'cus_1')`},
		"max_series":  {`UPDATE weir.meters SET max_series = 1`, `UPDATE weir.meters SET max_series = 2`},
		"no_meter":    {`DELETE FROM weir.meters`, api},
		"late_edge":   {noRows + `UPDATE weir.windows SET first_at = from_at; INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:05Z')`, `DELETE FROM weir.edges`},
	} {
		t.Run(held, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api+`; UPDATE weir.meters SET grace = '1 hour', dimensions = '{n}'`)
			c := cutter(t, db.URL())
			insert(t, db, rows)
			cutAll(t, c)
			db.Exec(t, tt.cause)
			emitted(t, db, c, "")
			const resting = `SELECT string_agg(xmin::text, ' ') FROM weir.windows WHERE held = $1 AND next_at > now() + interval '23 hours' HAVING count(*) = 2`
			before := text(t, db.Pool(), resting, held)
			db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('other', 'cus_2')`)
			if cutAll(t, c); text(t, db.Pool(), resting, held) != before {
				t.Error("another tenant's change has rewritten them")
			}
			db.Exec(t, tt.fix)
			if done := cutAll(t, c); done.Items != 2 {
				t.Errorf("want 2 items at once, got %+v", done)
			}
		})
	}
}

// What is written off is never billed, what came after the hold is, and the audit still adds up.
func TestWriteOff(t *testing.T) {
	db := pgtest.Migrated(t)
	play(t, db, everyAggregate, `UPDATE weir.meters SET needs_customer = true; INSERT INTO weir.edges VALUES ('t', '2026-03-15Z', 'price')`,
		"t sum 5 2026-03-10T12:00:00Z\nt max 10 2026-03-10T12:00:00Z\nt max 12 2026-03-20T12:00:00Z\nt last 3 2026-03-10T12:00:00Z\nt typo 4 2026-03-10T12:00:00Z",
		"t sum 6 2026-03-10T12:00:00Z\nu sum 1 2026-03-10T12:00:00Z", "=")
	insert(t, db, "t sum 2 2026-03-10T12:00:00Z")
	cutAll(t, cutter(t, db.URL()))
	const want = "[{t last no_customer 1 3} {t max no_customer 2 12} {t sum no_customer 1 11} {t typo unknown_meter 1 4}]"
	if got := fmt.Sprint(writeOff(t, db, HeldFilter{TenantKey: "t"})); got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	play(t, db, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'A')`, "= A sum 03 2", "t max 13 2026-03-21T12:00:00Z", "= A max 03 1, A sum 03 2")
	if got := text(t, db.Pool(), `SELECT string_agg(tenant_key, ' ') FROM weir.windows WHERE held IS NOT NULL`); got != "u" {
		t.Errorf("want only the other tenant held, got %s", got)
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 4 {
		t.Fatalf("got %+v, %v", audits, err)
	}
	for _, a := range audits {
		if a.Drift() {
			t.Errorf("drift: %+v", a)
		}
	}
}
