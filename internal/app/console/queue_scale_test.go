package console

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"strconv"
	"testing"

	"github.com/weir-relay/weir/internal/app/web"
)

// manyItems returns the size of a large database: WEIR_TEST_ITEMS, for a proof at 10,000,000.
func manyItems(t *testing.T) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("WEIR_TEST_ITEMS"), "10000"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// settledSQL makes %[1]d items. One in a hundred is quarantined, and the others are accepted.
const settledSQL = `
SET LOCAL session_replication_role = replica;
ALTER TABLE weir.outbox DISABLE TRIGGER USER;
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, identity, payload)
SELECT 't' || n %% 997, n, 'test', '1', sha256(n::text::bytea), jsonb_build_object('customer', 'cus_' || n %% 997, 'meter', 'tokens', 'value', 1) FROM generate_series(1, %[1]d) n;
INSERT INTO weir.deliveries (id, exporter, state, accepted_at, quarantine_reason)
SELECT id, 'stripe', CASE WHEN waits THEN 'quarantined' ELSE 'accepted' END, CASE WHEN NOT waits THEN now() END, CASE WHEN waits THEN 'odd' || id %% 7 END
  FROM generate_series(1, %[1]d) id, LATERAL (SELECT id %% 100 = 0 AS waits) w;
SELECT weir.refresh_attention()`

// mostQueries is the limit that the package comment states.
const mostQueries = 10

// With WEIR_TEST_ITEMS, it also holds each page to 50 ms.
func TestPagesAmongManyItems(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	s := newSite(t)
	n := manyItems(t)
	s.db.Exec(t, fmt.Sprintf(settledSQL, n))
	s.db.Exec(t, `VACUUM ANALYZE`)
	s.get("/queue").has(web.Plural(n/100, "item") + " aren't billed")
	for _, path := range []string{"/queue", "/queue?reason=odd3&before=5000", "/queue?tenant=t100", "/items", "/items?q=nobody", "/items?state=pending", "/items/100", "/operations"} {
		best, ms, queries := math.Inf(1), 0.0, 0
		for range 4 { // through a pooler, a connection needs more queries for its first
			timing := s.get(path).is(200).lacks("couldn't be read").Header.Get("Server-Timing")
			if _, err := fmt.Sscanf(timing, `db;dur=%f;desc="%d queries"`, &ms, &queries); err != nil {
				t.Fatal(err)
			}
			best = min(best, ms)
		}
		t.Logf("%s: %d queries in %.1f ms", path, queries, best)
		if queries < 2 || queries > mostQueries || best >= 50 && os.Getenv("WEIR_TEST_ITEMS") != "" {
			t.Errorf("%s: want 2 to %d queries in 50 ms", path, mostQueries)
		}
	}
}
