package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// manySQL makes %[1]d items, of which one in a hundred is quarantined and the last fifth is open; a tenth as many windows
// and buckets, and at least 5,000; and a day of rollups.
const manySQL = `
SET LOCAL session_replication_role = replica;
ALTER TABLE weir.outbox DISABLE TRIGGER USER;
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, identity, payload)
SELECT 't' || n %% 500, CASE n %% 10 WHEN 0 THEN 'window' ELSE 'usage' END, 'usage/tokens/2026-01-01T10:00:00Z/' || n, 'test', '1',
       sha256(n::text::bytea), '{"value": "1", "timestamp": "2026-01-01T10:00:00Z"}'
  FROM generate_series(1, %[1]d) n;
INSERT INTO weir.deliveries (id, exporter, state, accepted_at, quarantine_reason)
SELECT id, 'stripe', state, CASE state WHEN 'accepted' THEN now() END, CASE state WHEN 'quarantined' THEN 'meter_inactive' END
  FROM generate_series(1, %[1]d) id,
       LATERAL (SELECT CASE WHEN id %% 100 = 0 THEN 'quarantined' WHEN id > %[1]d * 0.8 THEN 'pending' ELSE 'accepted' END AS state) s;
INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test');
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, emitted, revision)
SELECT 'usage', 't' || n %% 1000, 'tokens', hour, '{}', hour + interval '1 hour', 'sum', 1, 1, 1, hour, 1, 1
  FROM generate_series(0, greatest(5000, %[1]d / 10)) n, date_bin('1 hour', now() - n / 1000 * interval '1 hour', '2000-01-01Z') hour;
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour) SELECT 'stripe', 'test', meter, tenant_key, from_at FROM weir.windows;
INSERT INTO weir.rollups (minutes, at, lane, sent, latency, answers)
SELECT m, date_bin(m * interval '1 minute', now() - n * m * interval '1 minute', '2000-01-01Z'), lane, 500, array_fill(9, '{22}'), array_fill(9, '{22}')
  FROM generate_series(0, 100) n, unnest('{1,15}'::int[]) m, unnest('{stripe,eu,ledger,""}'::text[]) lane;
SELECT weir.refresh_attention();
ANALYZE`

// With WEIR_TEST_ITEMS, which sets the number of items, it also holds each page to 50 ms.
func TestWatchingScansNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	p := newPlant(t)
	ctx := t.Context()
	items, err := strconv.Atoi(cmp.Or(os.Getenv("WEIR_TEST_ITEMS"), "10000"))
	p.ok(err)
	p.db.Exec(t, fmt.Sprintf(manySQL, items))
	began := time.Now()
	p.audit()
	t.Logf("audits of %d items: %v", items, time.Since(began))
	p.db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('a', '1', now(), '{"stripe": {}}')`)

	for _, path := range []string{"/", "/?span=24h", "/lanes/stripe", "/usage", "/usage/tokens?tenant=t7", "/reconcile", "/reconcile?customer=t7"} {
		best, ms, queries := math.Inf(1), 0.0, 0
		for range 1 + min(items/100_000, 9) {
			timing := p.get(path).is(http.StatusOK).lacks("couldn't be read").Header.Get("Server-Timing")
			_, err := fmt.Sscanf(timing, `db;dur=%f;desc="%d queries"`, &ms, &queries)
			p.ok(err)
			best = min(best, ms)
		}
		if t.Logf("%s: %d queries in %.1f ms", path, queries, best); queries > 10 || best >= 50 && os.Getenv("WEIR_TEST_ITEMS") != "" {
			t.Errorf("%s: want at most 10 queries in 50 ms", path)
		}
	}
	p.get("/").has(web.Plural(items/100, "item") + " are quarantined")

	tx, err := p.console.Read.Begin(ctx)
	p.ok(err)
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has only read
	fetched := func() (rows int) {
		p.ok(tx.QueryRow(ctx, `
SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('outbox', 'deliveries', 'windows')`).Scan(&rows))
		return rows
	}
	relays := []monitor.Relay{{Lanes: map[string]home.Lane{"stripe": {}, "line": {Order: machine.StopTheLine}}}}
	hour := began.Truncate(time.Hour).Add(-2 * time.Hour)
	for range 7 { // from the sixth time on, the server may use a generic plan
		before := fetched()
		var errs [5]error
		_, errs[0] = monitor.ReadBacklogs(ctx, tx, provider.Stripe, relays)
		_, errs[1] = monitor.ReadSafety(ctx, tx, provider.Stripe)
		_, errs[2] = count.ReadCounting(ctx, tx, provider.Stripe)
		_, errs[3] = report.ReadHour(ctx, tx, "t7", "tokens", hour)
		_, errs[4] = report.ReadWindows(ctx, tx, report.Filter{TenantKey: "t7", From: hour, To: began}, 10)
		p.ok(errors.Join(errs[:]...))
		if n := fetched() - before; n == 0 || n > 100 {
			t.Fatalf("want a few items and windows read, got %d", n)
		}
	}
}
