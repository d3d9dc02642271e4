package compare

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Collect returns the buckets of the selected items, which wait for confirmation.
func Collect(ctx context.Context, all lane.Shards, s Scope, items ledger.Selection) (map[lane.Key]*Bucket, error) {
	buckets := map[lane.Key]*Bucket{}
	return buckets, all.Each(func(d *lane.Shard) error {
		_, err := Group(ctx, d, s, buckets, items)
		return err
	})
}

// Scope selects buckets. The zero value selects all.
type Scope struct {
	Mode     string // "" for any
	Meter    string // event name; "" for any
	Customer string // "" for any
	From, To time.Time
	Among    map[lane.Key]*Bucket // nil for any
}

// Contains reports whether the scope selects a bucket.
func (s Scope) Contains(k lane.Key) bool {
	switch {
	case s.Mode != "" && k.Mode != s.Mode, s.Meter != "" && k.Meter != s.Meter, s.Customer != "" && k.Customer != s.Customer:
		return false
	case !s.From.IsZero() && k.Hour.Before(s.From), !s.To.IsZero() && !k.Hour.Before(s.To):
		return false
	}
	return s.Among == nil || s.Among[k] != nil
}

// Group adds accepted items to their buckets. It holds ids and values, never payloads.
// unreadable are the items that the lane would not send with its current configuration.
func Group(ctx context.Context, d *lane.Shard, s Scope, buckets map[lane.Key]*Bucket,
	items ledger.Selection) (unreadable []int64, err error) {
	err = d.Changes(ctx, items, func(e *ledger.Entry) {
		if e.Kind == ledger.Unreadable {
			unreadable = append(unreadable, e.ID)
		} else if k := lane.KeyOf(e); s.Contains(k) {
			b := BucketAt(buckets, k)
			b.WaitsSince(e.Accepted)
			b.Add(d, ShareOf(d, e))
		}
	})
	return unreadable, err
}

// ShareOf returns what an accepted item adds to its bucket.
func ShareOf(d *lane.Shard, e *ledger.Entry) Share {
	return Share{Ref: e.Ref(), Event: lane.EventOf(e), sibling: d.Sibling(e), Back: e.Cancels != nil, Repeats: e.Void}
}

// BucketAt returns the bucket of a key, and adds an empty one if there is none.
func BucketAt(buckets map[lane.Key]*Bucket, k lane.Key) *Bucket {
	b := buckets[k]
	if b == nil {
		b = &Bucket{Key: k, Parts: map[string]ledger.Total{}}
		buckets[k] = b
	}
	return b
}

// SkipInFlight adds to skip the buckets that have an item in flight: a request for them would be wasted now.
func SkipInFlight(ctx context.Context, all lane.Shards, buckets map[lane.Key]*Bucket, skip map[lane.Key]bool) error {
	if len(buckets) == 0 {
		return nil
	}
	return all.EachUsed(ctx, ledger.InFlight, func(e *ledger.Entry) { skip[lane.KeyOf(e)] = true })
}
