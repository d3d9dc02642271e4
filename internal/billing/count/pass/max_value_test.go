package pass

import "testing"

// The sum of a large transaction keeps its large events apart too.
func TestSummedTransactionHoldsItsLargeEvents(t *testing.T) {
	b := newBulk(t)
	b.db.Exec(t, `UPDATE weir.meters SET max_value = 8 WHERE meter = 'sum'`)
	c := b.cutter()
	b.use("a", "sum", 10)
	b.cut(c, 0, true)
	b.sum(c, nil)
	b.cut(c, 10, false)
	b.wants(`SELECT concat(rows, ' ', total) FROM weir.windows`, "8 36")
	b.wants(`SELECT string_agg(value::text, ' ' ORDER BY value) FROM weir.large_events`, "9 10")
}
