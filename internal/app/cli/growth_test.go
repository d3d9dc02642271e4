package cli

import (
	"strings"
	"testing"
)

// busyDaySQL has those of the last 20 hours' $1 items that an estimate looks up.
const busyDaySQL = `
SET LOCAL session_replication_role = replica;
DELETE FROM weir.outbox;
INSERT INTO weir.outbox (id, tenant_key, subject_ref, mode, payload, inserted_at)
OVERRIDING SYSTEM VALUE
SELECT $1 + 200 - near, 't', near, 'test', '{}', now() - interval '20 hours' * near / $1
  FROM generate_series(0, 2100) n, CAST(200 * 1.005::float8 ^ n AS bigint) near
 WHERE near < $1`

func TestStatusSaysThatTheDefaultKeepFillsADisk(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_STRIPE_URL=http://127.0.0.1:9", "WEIR_STRIPE_KEY=sk_test_weir")
	c.run("migrate", "up").wants(exitOK)
	for _, tt := range []struct {
		items, settings string
		warns           bool
	}{
		{"864000", "usage: {}", false}, // 10 a second
		{"4000000", "usage: {}", true},
		{"4000000", "lanes: {stripe: {keep: 400d}}", false},
	} {
		db.Exec(t, strings.ReplaceAll(busyDaySQL, "$1", tt.items))
		configure(t, c, tt.settings+"\n")
		status := strings.Join(strings.Fields(c.run("status").stdout), " ")
		for _, text := range []string{"(the default of keep)", "record raw usage", "set lanes.stripe.keep"} {
			if strings.Contains(status, text) != tt.warns {
				t.Errorf("%s items with %s: %q must be there: %t\n%s", tt.items, tt.settings, text, tt.warns, status)
			}
		}
	}
}
