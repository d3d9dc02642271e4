package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// All three meters have raw usage. Only "both" has more outbox rows than a person writes.
func TestMeterWithTwoWaysKeepsThemAfterTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.New(t)
	upTo(t, db, 114)
	db.Exec(t, `
		INSERT INTO weir.meters (meter, aggregate, mode) SELECT unnest('{both,corrected,raw}'::text[]), 'sum', 'test';
		INSERT INTO weir.usage (tenant_key, meter) SELECT 'cus_a', meter FROM weir.meters, generate_series(1, 10);
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 'a', n, 'test', '1', jsonb_build_object('customer', 'cus_a', 'value', '1', 'timestamp', now(),
		                                               'meter', CASE n WHEN 0 THEN 'corrected' ELSE 'both' END)
		  FROM generate_series(0, 10) n`)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	if got := one[string](t, db, `SELECT string_agg(concat_ws(' ', meter, since, answered_to), ', ') FROM weir.two_ways`); got != "both infinity" {
		t.Errorf("got %q", got)
	}
}
