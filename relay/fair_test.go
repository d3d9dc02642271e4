package relay

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// lesson 35: one customer's bulk keeps nobody else waiting: neither those who come after it, nor those whose wakes it
// has crowded out. While another customer's item waits, the bulk gets its own share and no more.
func TestBulkOfOneCustomerKeepsNobodyWaiting(t *testing.T) {
	pgtest.Long(t)
	const bulk, others = 15_000, 10
	for name, limits := range map[string]exporter.Limits{
		"bounded by the rate": {Concurrency: 64, Batch: 1, Timeout: 10 * time.Second, Rate: 100},
		"bounded by one key":  {Concurrency: 64, Batch: 1, Timeout: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			p := newProvider()
			p.limits = limits
			var sent atomic.Int64
			p.during = func(ctx context.Context, items []machine.Item) {
				if items[0].TenantKey == "bulk" {
					sent.Add(1)
					wait(ctx, 5*time.Millisecond)
				}
			}
			r := start(t, db.URL(), keyedProvider{p}, nil)
			r.streams(t)
			insert := func(tenant string, n int) {
				t.Helper()
				db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
					SELECT $1::text, $1 || ':' || g, 'test', '1', '{}' FROM generate_series(1, $2::int) g`, tenant, n)
			}
			insert("bulk", bulk)
			for i := range others {
				before := sent.Load()
				tenant := fmt.Sprintf("other%d", i)
				insert(tenant, 1)
				pgtest.Eventually(t, patience, func() error {
					for _, ref := range p.sentInOrder() {
						if strings.HasPrefix(ref, tenant) {
							return nil
						}
					}
					return fmt.Errorf("%s still waits, after %d items of the bulk", tenant, sent.Load()-before)
				})
			}
			if n := sent.Load(); n > bulk/4 {
				t.Errorf("%d items of the bulk went before the last of the others", n)
			}
		})
	}
}
