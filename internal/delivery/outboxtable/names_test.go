package outboxtable

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Both kinds of tables have functions that are written for them, and are dropped by their names' beginning.
func TestSettingsDropNoFunctionOfTheSchema(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`CREATE TABLE public.calls (id bigserial PRIMARY KEY, tenant text, at timestamptz, n int);
		CREATE TABLE public.before AS SELECT oid, proname FROM pg_proc WHERE pronamespace = 'weir'::regnamespace`)
	followed := follow.Settings{
		Meters: map[string]count.Meter{"tokens": {Aggregate: "sum"}},
		Tables: map[string]follow.Table{"calls": {Tenant: "tenant", At: "at", Meters: map[string]follow.Meter{"tokens": {Value: "n"}}}},
	}
	longestName := Settings{strings.Repeat("n", 50): settings(nil)["t"]}
	for range 2 {
		if _, err := longestName.Apply(t.Context(), db.Pool(), true); err != nil {
			t.Fatal(err)
		}
		if _, err := followed.Apply(t.Context(), pgtest.Open(t, db.URL(), nil), true, migrations.DefaultLockTimeout); err != nil {
			t.Fatal(err)
		}
	}
	const dropped = `SELECT ARRAY(SELECT proname::text FROM public.before WHERE oid NOT IN (SELECT oid FROM pg_proc))`
	if names, err := fetch.Value[[]string](t.Context(), db.Pool(), "list", dropped); len(names) > 0 || err != nil {
		t.Errorf("%v were dropped: %v", names, err)
	}
	db.Exec(t, `INSERT INTO public.t (k, payload) VALUES ('acme', '{}'); SELECT weir.move_searched(name, 1000, NULL, NULL, NULL, 0, 0, false, '{}') FROM weir.outbox_tables`)
	if n, err := fetch.Value[int](t.Context(), db.Pool(), "count", `SELECT count(*) FROM weir.outbox`); n != 1 {
		t.Errorf("%d items: %v", n, err)
	}
}
