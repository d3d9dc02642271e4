package reconcile

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

func TestFingerprintIgnoresTheOrderOfItems(t *testing.T) {
	of := func(ids ...int64) string {
		f := Comparison{Bucket: &compare.Bucket{}}
		for _, id := range ids {
			f.Bucket.Add(&lane.Shard{}, compare.Share{ID: id})
		}
		return f.Fingerprint("acknowledge")
	}
	if of(1, 2) != of(2, 1) || of(1, 2) == of(1, 3) {
		t.Error("a fingerprint must depend on the items, and not on their order")
	}
}
