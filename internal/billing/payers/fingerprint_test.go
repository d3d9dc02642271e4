package payers_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A small view that hasn't changed isn't copied, and no change of it or of its copy goes unnoticed.
func TestFingerprintMissesNoChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, step := range []struct{ change, want string }{
		{`INSERT INTO accounts VALUES ('a', 'cus_1')`, "cus_1"},
		{`UPDATE accounts SET paying = false`, "cus_1 f"},
		{`UPDATE weir.customers SET customer = 'cus_2'`, "cus_1 f"},
		{`UPDATE weir.customers SET customer = 'cus_2'`, "cus_1 f"},
		{`ALTER TABLE accounts ADD name text DEFAULT 'Acme'`, "cus_1 f Acme"},
		{`ALTER TABLE accounts DROP paying`, "cus_1 Acme"},
	} {
		w.exec(step.change)
		w.must(w.mirror.Run(t.Context()))
		got, err := fetch.Value[string](t.Context(), w.pool, "read the copy",
			`SELECT concat_ws(' ', customer, paying, tenant_name) FROM weir.customers`)
		if err != nil || got != step.want {
			t.Errorf("after %s: got %q, %v; want %q", step.change, got, err, step.want)
		}
		w.must(w.mirror.Run(t.Context()))

		// A copy would need this lock.
		w.must(pgx.BeginFunc(t.Context(), w.pool, func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), `SELECT pg_advisory_xact_lock('weir.customers'::regclass::oid::int, 0)`)
			w.must(err)
			return w.mirror.Run(t.Context())
		}))
	}
}
