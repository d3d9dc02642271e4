package invoice

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Comparing one invoice doesn't read the items of other customers.
func TestItemsOfACustomerComeFromTheIndex(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', n::text, 'test', '1', jsonb_build_object('customer', 'cus_' || n, 'meter', 'tokens', 'value', '1', 'timestamp', now())
		  FROM generate_series(1, 5000) n`)
	db.Exec(t, `ANALYZE weir.outbox, weir.deliveries`)
	var plan string
	err := db.Pool().QueryRow(t.Context(), `EXPLAIN (FORMAT YAML)`+ofCustomers(nil).sql, "stripe", "test", time.Now(), []string{"cus_1"}).Scan(&plan)
	if err != nil || !strings.Contains(plan, "outbox_customer_idx") || strings.Contains(plan, "Seq Scan") {
		t.Errorf("%v\n%s", err, plan)
	}
}
