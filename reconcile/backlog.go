package reconcile

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// backlog has the buckets of a lane that contain old items (see machine.Age).
type backlog map[Key]*oldBucket

// oldBucket is what weir knows about a bucket with old items.
type oldBucket struct {
	ids     []int64   // of the old items
	tenant  string    // of the first of them
	exposed time.Time // the earliest time at which another copy may have sent one
	old     values
	counted total  // what the provider's sum surely contains
	open    values // what else it may contain, of weir's items
	moving  bool   // some of that is on its way, or has only just arrived
	twin    string // the label of a database that has sent one of the old items too
	shared  bool   // it also has a younger item that is unsent; only findOld sets it
	leased  bool   // one of the old items is; likewise
}

const openSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.open
   AND d.exporter = $1`

// eachOpen calls do for each open item that the lane could send. exposed is zero unless the item is old at now.
func (r *site) eachOpen(ctx context.Context, age machine.Age, now time.Time, do func(v *row, u Usage, exposed time.Time)) error {
	return machine.Wrap("read open items", r.each(ctx, func(v *row) error {
		if u, ok := r.config.Records.Usage(&v.item); ok {
			exposed := age.Exposed(&v.item, func() time.Time { return u.At })
			if u.Cancels != nil || !age.Old(exposed, now) {
				exposed = time.Time{}
			}
			do(v, u, exposed)
		}
		return nil
	}, openSQL, r.config.Exporter))
}

// findOld returns the items that are old at now, by bucket.
func (r *site) findOld(ctx context.Context, age machine.Age, now time.Time) (backlog, error) {
	found := backlog{}
	unsent := map[Key]bool{}
	err := r.eachOpen(ctx, age, now, func(v *row, u Usage, exposed time.Time) {
		k := keyOf(v.item.Mode, u)
		if exposed.IsZero() {
			unsent[k] = unsent[k] || v.item.Untried
			return
		}
		if found[k] == nil {
			found[k] = &oldBucket{}
		}
		found[k].add(&v.item, u, exposed)
		found[k].leased = found[k].leased || v.state == machine.Leased
	})
	for k, b := range found {
		b.shared = unsent[k]
	}
	return found, err
}

func (b *oldBucket) add(it *machine.Item, u Usage, exposed time.Time) {
	if len(b.ids) == 0 || exposed.Before(b.exposed) {
		b.tenant, b.exposed = it.TenantKey, exposed
	}
	b.ids = append(b.ids, it.ID)
	b.old.add(u.Value)
}

// requests covers the buckets that don't rest. Those whose usage goes on the nearest invoice come first.
func (r *Reconciler) requests(ctx context.Context, old backlog, now time.Time) []request {
	buckets := map[Key]*bucket{}
	for k := range old {
		if !now.Before(r.clearing.rests[k].until) {
			at(buckets, k).oldest = k.Hour
		}
	}
	requests := plan(buckets, nil)
	if r.config.PeriodEnds == nil {
		return requests
	}
	// An invoice that has closed is no longer urgent.
	tenants, times := make([]string, len(requests)), make([]time.Time, len(requests))
	for i, q := range requests {
		tenants[i], times[i] = old[q.at(q.from)].tenant, time.Unix(min(max(q.from, now.Add(-invoiceOpen).Unix()), q.to-1), 0)
	}
	ends, err := r.config.PeriodEnds(ctx, tenants, times)
	if err != nil {
		r.config.Logger.Warn("billing periods unknown; asking about the oldest usage first", "error", err)
		return requests
	}
	for i := range requests {
		if requests[i].oldest = ends[i]; ends[i].Before(now.Add(-invoiceOpen)) {
			requests[i].oldest = ends[i].AddDate(1, 0, 0)
		}
	}
	slices.SortStableFunc(requests, func(a, b request) int { return a.oldest.Compare(b.oldest) })
	return requests
}

// invoiceOpen is how long after the end of its period an invoice takes usage, at most.
const invoiceOpen = 72 * time.Hour

// of returns the keys of the buckets that a request covers.
func (old backlog) of(q request) (keys []Key) {
	for hour := q.from; hour < q.to; hour += 3600 {
		if k := q.at(hour); old[k] != nil {
			keys = append(keys, k)
		}
	}
	return keys
}

// account reads all that the databases have for the buckets, each in one snapshot. Call it after the provider was asked: then
// whatever may have reached the provider has left a trace. Only the items of r count as old.
func (r *site) account(ctx context.Context, age machine.Age, responses []response, old backlog) (backlog, error) {
	out, since := backlog{}, r.now
	for _, a := range responses {
		for _, k := range old.of(a.request) {
			out[k] = &oldBucket{}
		}
		since = slices.MinFunc([]time.Time{since, time.Unix(a.from, 0)}, time.Time.Compare)
	}
	var siblings []sibling
	confirmed := map[*site]map[Key]bool{}
	err := r.all.each(func(d *site) error {
		pool, ok := d.DB.(interface {
			BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
		})
		if !ok {
			return errors.New("Config.DB must be a pool or a connection, not a transaction")
		}
		return pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
			defer func(db DB) { d.DB = db }(d.DB)
			d.DB, confirmed[d] = tx, map[Key]bool{}
			for _, a := range responses {
				known, err := d.confirmed(ctx, a.series, time.Unix(a.from, 0), time.Unix(a.to, 0))
				if err != nil {
					return err
				}
				for _, k := range out.of(a.request) {
					out[k].counted.plus(known[k.Hour.Unix()])
					confirmed[d][k] = !known[k.Hour.Unix()].empty()
				}
			}
			// Events are accepted after their hour has begun, but for the few minutes that clocks may differ.
			more, err := d.accountItems(ctx, age, since.Add(-time.Hour), out)
			siblings = append(siblings, more...)
			return err
		})
	})
	if err == nil {
		err = r.all.findTwins(ctx, siblings, func(d *site, k Key) bool { return confirmed[d][k] })
	}
	return out, machine.Wrap("read the hours of old items", err)
}

// accountItems adds the open and uncertain items to their buckets, and those that were accepted since a time. It returns
// the old and the accepted ones, if they may have twins.
func (r *site) accountItems(ctx context.Context, age machine.Age, since time.Time, buckets backlog) (siblings []sibling, err error) {
	type share struct {
		counted, moving bool
		accepted        time.Time
		like            *likeness
	}
	cancellations := map[[32]byte]share{}
	add := func(v *row, u Usage, s share, cancelled bool) {
		if !cancelled {
			s.accepted, s.like = v.accepted, r.likenessOf(&v.item, u)
		}
		if u.Cancels != nil {
			cancellations[*u.Cancels] = s
			return
		}
		k := keyOf(v.item.Mode, u)
		b, undo := buckets[k], func(Usage) {}
		switch {
		case b == nil:
			return
		case s.counted && cancelled:
			b.counted.subtract(u)
			undo = b.counted.add
		case s.counted:
			b.counted.add(u)
			undo = func(u Usage) { b.counted.events, b.counted.sum = b.counted.events-1, b.counted.sum.Sub(u.Value) }
		default:
			b.open.add(u.Value)
			b.open.cancels, b.moving = b.open.cancels || cancelled, b.moving || s.moving
		}
		if s.like != nil && !s.accepted.IsZero() {
			siblings = append(siblings, sibling{r, k, s.like, s.accepted, func(*site, bool) { undo(u) }})
		}
	}
	each := func(of func(*row) share, sql string, args ...any) error {
		return r.each(ctx, func(v *row) error {
			if u, ok := r.config.Records.Usage(&v.item); ok && v.state != machine.Rejected {
				add(v, u, of(v), false)
			}
			return nil
		}, sql, args...)
	}
	err = r.eachOpen(ctx, age, r.now, func(v *row, u Usage, exposed time.Time) {
		k := keyOf(v.item.Mode, u)
		if exposed.IsZero() || r.Label != r.config.Label { // another copy may have sent it, even if this one hasn't
			add(v, u, share{moving: !v.item.Untried}, false)
		} else if b := buckets[k]; b != nil {
			b.add(&v.item, u, exposed)
			if like := r.likenessOf(&v.item, u); like != nil {
				siblings = append(siblings, sibling{in: r, key: k, like: like, found: func(of *site, _ bool) { b.twin = of.Label }})
			}
		}
	})
	if err != nil {
		return nil, err
	}
	err = cmp.Or(
		each(func(v *row) share { return share{counted: v.accepted.Before(r.limit), moving: true} }, awaitingSQL, r.config.Exporter, since),
		each(func(*row) share { return share{} }, uncertainSQL, r.config.Exporter))
	if err != nil {
		return nil, err
	}
	var targets [][]byte
	for identity := range cancellations {
		targets = append(targets, identity[:])
	}
	err = r.targets(ctx, targets, func(v *row, u Usage) {
		if v.state != machine.Rejected {
			add(v, u, cancellations[v.item.Identity], true)
		}
	})
	return siblings, err
}

// values sums up the values of any number of items, in constant memory.
type values struct {
	n        int
	first    []decimal.Decimal // up to maxDoubts of them
	sum      decimal.Decimal
	least    decimal.Decimal // above zero; zero if there is none
	negative bool
	cancels  bool // one of the items cancels usage
}

func (v *values) add(value decimal.Decimal) {
	if v.n++; v.n <= maxDoubts {
		v.first = append(v.first, value)
	}
	v.sum, v.negative = v.sum.Add(value), v.negative || value.IsNegative()
	if value.IsPositive() && (v.least.IsZero() || value.LessThan(v.least)) {
		v.least = value
	}
}

// weights returns what the items add to a meter's number.
func (v values) weights(f Formula) values {
	if f != Count {
		return v
	}
	one := decimal.NewFromInt(1)
	return values{n: v.n, first: slices.Repeat([]decimal.Decimal{one}, len(v.first)), sum: decimal.NewFromInt(int64(v.n)), least: one, cancels: v.cancels}
}
