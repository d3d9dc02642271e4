package torture

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/invoices"
)

// A change right after a flush misses at most the last minute, and bills no row twice. Each seed has found a fault.
func TestBusyInvoiceSeeds(t *testing.T) {
	pgtest.Long(t)
	arena := simulate(t, invoices.Options{Program: build(t)})
	for _, seed := range []uint64{3300011, 3300015, 5300028, 5300044} {
		result, err := arena.Run(t.Context(), seed)
		if err != nil {
			t.Error(err)
		} else if result.Hasty == 0 {
			t.Errorf("seed %d proves little: %v", seed, result)
		}
	}
}
