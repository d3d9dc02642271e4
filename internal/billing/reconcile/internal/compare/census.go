package compare

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Census counts the accepted items of each bucket, so that an examination can plan its requests without holding them.
// It doesn't rely on weir.awaiting, which only rounds write.
type Census map[lane.Series][]*censusDay

// censusDay has the buckets of a series on one day.
type censusDay struct {
	start  int64 // Unix seconds
	items  [24]int32
	wanted [24]bool // the hour gets a request
	extra  [24]bool // it is compared even without accepted items

	// These are in Unix microseconds.
	firstAccepted, firstEnqueued, lastEnqueued int64
}

const daySeconds = 24 * 3600

// day returns the day of a bucket, which it adds if need be, and the bucket's index in it.
func (c Census) day(k lane.Key) (*censusDay, int) {
	start := k.Hour.Truncate(24 * time.Hour).Unix()
	days := c[lane.SeriesOf(k)]
	i, found := slices.BinarySearchFunc(days, start, func(d *censusDay, start int64) int {
		return int((d.start - start) / daySeconds)
	})
	if !found {
		days = slices.Insert(days, i, &censusDay{start: start, firstAccepted: math.MaxInt64, firstEnqueued: math.MaxInt64})
		c[lane.SeriesOf(k)] = days
	}
	return days[i], k.Hour.Hour()
}

// AddItem counts an accepted item.
func (c Census) AddItem(e *ledger.Entry, wanted bool) {
	d, i := c.day(lane.KeyOf(e))
	d.items[i]++
	d.wanted[i] = d.wanted[i] || wanted
	d.firstAccepted = min(d.firstAccepted, e.Accepted.UnixMicro())
	d.firstEnqueued = min(d.firstEnqueued, e.InsertedAt.UnixMicro())
	d.lastEnqueued = max(d.lastEnqueued, e.InsertedAt.UnixMicro())
}

// AddHour adds a bucket that may have no accepted items.
func (c Census) AddHour(k lane.Key, wanted bool) {
	d, i := c.day(k)
	d.extra[i] = true
	d.wanted[i] = d.wanted[i] || wanted
}

// eachHour calls do for the counted hours of a request, with their day and their index in it.
func (c Census) eachHour(q lane.Request, do func(k lane.Key, d *censusDay, i int)) {
	for _, d := range c[q.Series] {
		for hour := max(q.From, d.start); hour < min(q.To, d.start+daySeconds); hour += 3600 {
			do(q.At(hour), d, int((hour-d.start)/3600))
		}
	}
}

// PlanCensus covers the wanted hours, those that have waited longest first.
func PlanCensus(l *lane.Lane, c Census) (requests []lane.Request) {
	for s := range c {
		buckets := map[lane.Key]*Bucket{}
		items := lane.HourlyItems{}
		c.eachHour(lane.Request{Series: s, From: math.MinInt64, To: math.MaxInt64}, func(k lane.Key, d *censusDay, i int) {
			if d.items[i] > 0 {
				items[k.Hour.Unix()] = int(d.items[i])
			}
			if !d.wanted[i] {
				return
			}
			if b := BucketAt(buckets, k); d.items[i] > 0 {
				b.Oldest = time.UnixMicro(d.firstAccepted)
			}
		})
		for _, q := range Plan(buckets, nil) {
			requests = append(requests, l.Divide(q, items.In)...)
		}
	}
	slices.SortFunc(requests, lane.OldestFirst)
	return requests
}

// LoadCounted returns the buckets of some requests. It finds their items by the customer in the payload. That misses
// those whose customer the lane reads in another way, so it searches all accepted items for a bucket that lacks any.
func LoadCounted(ctx context.Context, all lane.Shards, c Census, requests []lane.Request) (map[lane.Key]*Bucket, error) {
	buckets := map[lane.Key]*Bucket{}
	lacking := map[lane.Key]*Bucket{}
	since := int64(math.MaxInt64)
	for _, q := range requests {
		if err := loadByCustomer(ctx, all, c, q, buckets); err != nil {
			return nil, err
		}
		c.eachHour(q, func(k lane.Key, d *censusDay, i int) {
			if d.items[i] == 0 && !d.extra[i] {
				return
			}
			if len(BucketAt(buckets, k).Shares) < int(d.items[i]) {
				buckets[k] = BucketAt(lacking, k)
				since = min(since, d.firstAccepted)
			}
		})
	}
	if len(lacking) == 0 {
		return buckets, nil
	}
	found, err := Collect(ctx, all, Scope{Among: lacking}, ledger.Awaiting(time.UnixMicro(since)))
	maps.Copy(buckets, found)
	return buckets, err
}

// loadByCustomer adds the accepted items and cancellations of a request. It may miss those that were accepted after
// the census, whose buckets count as in flight.
func loadByCustomer(ctx context.Context, all lane.Shards, c Census, q lane.Request, buckets map[lane.Key]*Bucket) error {
	if q.Items == 0 {
		return nil
	}
	first := int64(math.MaxInt64)
	var last int64
	counted := map[lane.Key]bool{}
	c.eachHour(q, func(k lane.Key, d *censusDay, i int) {
		counted[k] = d.items[i] > 0
		first = min(first, d.firstEnqueued)
		last = max(last, d.lastEnqueued)
	})
	items := ledger.OfCustomers([]string{q.Customer, ""}).Unconfirmed().Since(time.Unix(q.From, 0).Add(-lane.MostAhead)).
		Enqueued(time.UnixMicro(first), time.UnixMicro(last+1))
	return all.Each(func(d *lane.Shard) error {
		return d.Changes(ctx, items, func(e *ledger.Entry) {
			if k := lane.KeyOf(e); e.State == machine.Accepted && counted[k] {
				BucketAt(buckets, k).Add(d, ShareOf(d, e))
			}
		})
	})
}
