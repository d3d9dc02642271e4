package payers_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The settings name another lane, but the meter keeps its stored one until a person answers.
func TestStoredLaneKeepsItsPayers(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
CREATE VIEW public.accounts AS SELECT 'acme' AS tenant_key, 'cus_1' AS customer;
INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'sum', 'test', '0')`)
	mirror := payers.Mirror{DB: pgtest.Open(t, db.URL(), nil), View: "public.accounts", Lanes: []string{"billing"}, Meters: []string{"tokens"}}
	wantLanes := func(want string) {
		t.Helper()
		if err := mirror.Copy(t.Context()); err != nil {
			t.Fatal(err)
		}
		got, err := fetch.Value[string](t.Context(), db.Pool(), "read", `SELECT string_agg(exporter, ' ' ORDER BY exporter) FROM weir.customers`)
		if err != nil || got != want {
			t.Fatalf("the tenant has a customer in %q, want %q: %v", got, want, err)
		}
	}
	wantLanes("billing stripe")
	wantLanes("billing stripe")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, exporter, valid_from) VALUES ('tokens', 'sum', 'test', '0', 'billing', date_trunc('hour', now(), 'UTC'))`)
	wantLanes("billing")
}
