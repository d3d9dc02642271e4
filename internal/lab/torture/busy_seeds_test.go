package torture

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/invoices"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/lab/torture/year"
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

// Merging the items of open periods changes no invoice, and calls nobody.
func TestMergingChangesNoInvoice(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	t.Run("invoices", func(t *testing.T) {
		arena := simulate(t, invoices.Options{Program: program, Merging: stage.MergeAndCompare})
		result, err := arena.Run(t.Context(), 3300016)
		if err != nil {
			t.Error(err)
		} else if result.Merges.Open == 0 {
			t.Errorf("the seed proves little: %v", result)
		}
	})
	t.Run("year", func(t *testing.T) {
		story := year.Story{Days: 10, Every: 7, Merging: stage.MergeAndCompare}
		result, err := openYear(t, program).Run(t.Context(), 3300002, story)
		if err != nil {
			t.Error(err)
		} else if result.Merges.Open == 0 {
			t.Errorf("the seed proves little: %v", result)
		}
	})
}
