package torture

import "testing"

// In each seed that make torture runs by default, committed items go through the outbox table.
func TestEachSeedUsesTheOutboxTable(t *testing.T) {
	for seed := uint64(1); seed <= Round; seed++ {
		rows := 0
		for _, transactions := range draw(seed, yesterday(), Options{}).Producers {
			for _, tx := range transactions {
				for _, it := range tx.Items {
					if tx.ViaTable && !tx.Rollback && tx.SQL == "" && it.fitsOutboxTable() {
						rows++
					}
				}
			}
		}
		if rows == 0 {
			t.Errorf("seed %d inserts no row into the outbox table", seed)
		}
	}
}
