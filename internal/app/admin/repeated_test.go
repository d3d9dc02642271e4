package admin

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// A row that repeats a packed item has never been tried itself, but sending it in any way bills that item's usage again.
func TestRepeatOfAPackedItemIsOnlyAbandoned(t *testing.T) {
	r := &machine.Record{State: machine.Quarantined, QuarantineReason: new(repeated)}
	if !MayBeBilled(r) {
		t.Error("a requeue or a replacement would need no --may-bill-twice")
	}
	if got := Offered(r); !slices.Equal(got, []*Action{Abandon}) {
		t.Errorf("offered %v", got)
	}
}
