package count

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// released is what release df61312 stores for a tenant with one edge: a window without an end that has billed a maximum of
// 10 to customer A, and its item.
const released = `
INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('max', 'max', 'test');
INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'A');
INSERT INTO weir.edges VALUES ('t', '2026-03-05Z');
DELETE FROM weir.flushes;
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted, revision, names, first_at, last_at, billed_at)
VALUES ('usage', 't', 'max', '2026-03-05Z', '{}', 'infinity', 'max', 1, 10, 10, 10, 1, '{}', '2026-03-10T12:00Z', '2026-03-10T12:00Z', '2026-03-10T12:00Z');
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('t', 'window', 'usage/max/2026-03-05T00:00:00Z/1', 'test', '1', '{"customer": "A", "meter": "max", "value": "10", "timestamp": "2026-03-10T12:00:00Z"}');`

// A period that the last release has billed in part isn't billed again, and its window keeps its identifiers.
func TestUpgradeBillsNothingAgain(t *testing.T) {
	pgtest.Long(t)
	const held = `DO $$ BEGIN ASSERT EXISTS (SELECT FROM weir.windows WHERE held = 'late_edge'); END $$`
	for name, tt := range map[string]struct {
		before string
		after  []string
	}{
		"the period goes on": {``, []string{"= A max 03 10", "t max 12 2026-03-20T12:00:00Z", "= A max 03 12",
			`DO $$ BEGIN ASSERT EXISTS (SELECT FROM weir.outbox WHERE subject_ref = 'usage/max/2026-03-05T00:00:00Z/2'); END $$`,
			"t max 7 2026-04-20T12:00:00Z", "= A max 03 12, A max 04 7"}},
		"its item is removed": {settle, []string{"t max 12 2026-03-20T12:00:00Z", "= A max 03 2"}},
		"its usage is in a later period": {`UPDATE weir.windows SET first_at = '2026-04-10Z', last_at = '2026-04-10Z', billed_at = '2026-04-10Z'`,
			[]string{"t max 12 2026-04-20T12:00:00Z", "= A max 03 10, A max 04 2"}},
		"it has usage of two months, and the period is a year": {`UPDATE weir.windows SET last_at = '2026-04-10Z'`,
			[]string{"= A max 03 10", held, "t max 12 2026-04-20T12:00:00Z", "= A max 03 10", `INSERT INTO weir.edges VALUES ('t', '2027-03-05Z')`, "= A max 03 10, A max 04 2"}},
		"the customer changes afterwards": {``, []string{`UPDATE weir.customers SET customer = 'B'` + unsubscribed, "t max 12 2026-03-20T12:00:00Z", "= A max 03 10, B max 03 12"}},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.AtVersion(t, 37)
			db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER vet`) // it would quarantine the item for its date
			db.Exec(t, released)
			db.Exec(t, tt.before)
			if err := migrations.Up(t.Context(), db.URL()); err != nil {
				t.Fatal(err)
			}
			play(t, db, tt.after...)
		})
	}
}
