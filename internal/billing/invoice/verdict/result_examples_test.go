package verdict

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Merged items count one by one, but have only the id of the item that stays.
func TestCauseNamesAMergedItemOnce(t *testing.T) {
	var c Cause
	for _, id := range []int64{72, 72, 72, 9} {
		c.add(&ledger.Entry{ID: id})
	}
	if c.Items != 4 || !slices.Equal(c.Examples, []int64{9, 72}) {
		t.Errorf("got %d items, such as %v", c.Items, c.Examples)
	}
}
