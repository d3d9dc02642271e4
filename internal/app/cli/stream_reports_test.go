package cli

import (
	"context"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// No setting names the stream or its error reports. Relays ask for those once items have taken it, and no sooner.
func TestErrorReportsArePolledWhileStreaming(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	c := newCLI(t, "WEIR_DATABASE_URL="+db.URL(), "WEIR_REPLICATION_ENABLED=false",
		"WEIR_RECONCILE_INTERVAL=1s", "WEIR_RECONCILE_REQUESTS_PER_HOUR=36000")
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}, ResponseTime: 50 * time.Millisecond})
	c.env = override(c.env, []string{"WEIR_STRIPE_KEY=sk_live_weir", "WEIR_HOME=production"}) // a test key doesn't overflow
	running, stop := context.WithCancel(t.Context())
	done := make(chan *result, 1)
	go func() { done <- c.runContext(running, "run") }()
	defer func() { stop(); (<-done).wants(exitOK) }()
	holds := func(sql string) (is bool) {
		if err := db.Pool().QueryRow(t.Context(), sql).Scan(&is); err != nil {
			t.Fatal(err)
		}
		return is
	}
	const use = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 't', gen_random_uuid(), 'live', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '1', 'timestamp', now())
  FROM generate_series(1, $1)`

	db.Exec(t, use, 1)
	pgtest.Eventually(t, time.Minute, func() bool {
		return holds(`SELECT EXISTS (SELECT FROM weir.reconcilers WHERE passes >= 3)`)
	})
	if holds(`SELECT EXISTS (TABLE weir.polls)`) {
		t.Error("reports were polled although nothing has taken the stream")
	}
	db.Exec(t, use, 300)
	pgtest.Eventually(t, time.Minute, func() bool { return holds(`SELECT EXISTS (TABLE weir.polls)`) })
}
