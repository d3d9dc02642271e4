package count

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Usage that looks wrong is named with its meter and tenant, and ordinary usage isn't.
func TestWarnings(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.meters (meter, aggregate, mode, dimensions, max_series)
SELECT meter, CASE meter WHEN 'users' THEN 'unique' ELSE 'sum' END, 'test', '{model}', 2
  FROM unnest('{api,users,stopped,nightly,new,unused}'::text[]) meter;
INSERT INTO weir.usage (tenant_key, meter, value, at)
VALUES ('ahead', 'stopped', 1, now() + interval '1 year'), ('skewed', 'api', 1, now() + interval '5 minutes'),
       ('corrected', 'api', 1, now() + interval '1 year'), ('corrected', 'api', -1, now() + interval '1 year'),
       ('keyless', 'users', 1, now()), ('t', 'new', 1, now() - interval '20 hours');
INSERT INTO weir.usage (tenant_key, meter, key) VALUES ('t', 'users', 'ann');
INSERT INTO weir.usage (tenant_key, meter, dimensions)
SELECT tenant, 'api', jsonb_build_object('model', model)
  FROM (VALUES ('many', 'a'), ('many', 'b'), ('many', 'c'), ('t', 'a'), ('t', 'b'), ('blank', '')) v (tenant, model);
INSERT INTO weir.usage (tenant_key, meter, at) SELECT 't', 'stopped', now() - n * interval '1 hour' FROM generate_series(5, 30) n;
INSERT INTO weir.usage (tenant_key, meter, at) SELECT 't', 'nightly', now() - n * interval '1 day' FROM generate_series(1, 9) n`)
	c := cutter(t, db.URL())
	check := func(want string) {
		t.Helper()
		cutAll(t, c)
		warnings, err := report.ReadWarnings(t.Context(), relaytest.Pool(t, db))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, w := range warnings {
			got = append(got, strings.TrimSpace(w.Kind+" "+w.Meter+" "+w.TenantKey))
			if !strings.Contains(w.Problem, w.Meter) || !strings.Contains(w.Problem, w.TenantKey) || w.Fix == "" || problem.Lookup("usage."+w.Kind).Severity == "" {
				t.Errorf("want the meter, the tenant, a fix and a declared kind, got %+v", w)
			}
		}
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("want %s\n got %s", want, got)
		}
	}
	check("dimension api blank, future stopped ahead, max_series api many, no_key users keyless, silent stopped")

	// Once the windows are due, the one with the empty dimension is a quarantined item.
	db.Exec(t, `UPDATE weir.windows SET next_at = now()`)
	check("future stopped ahead, max_series api many, no_key users keyless, silent stopped")
	db.QuarantineMalformed(t)
	if got := text(t, db.Pool(), `SELECT string_agg(quarantine_reason, ',') FROM weir.items WHERE tenant_key = 'blank'`); got != "dimensions_invalid" {
		t.Errorf("want the item quarantined, got %s", got)
	}

	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'stopped')`)
	check("future stopped ahead, max_series api many, no_key users keyless")
}
