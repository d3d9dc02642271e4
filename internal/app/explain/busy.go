package explain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file is for customers with too many items to read. With an every of a second, a month has 2.6 million.
//
// Packs are always read, since they have sums. The only index to a customer's other items goes
// by when they were enqueued. So a report skips the hours in which busy
// windows were open, and puts together what was enqueued in them:
//
//   - Items that aren't simply accepted, or that don't add up, are found in other ways: see notable.sql.
//   - The rest of what a window has enqueued counts as accepted.
//   - What the provider's sum has confirmed beyond all those is a producer's own usage.

// manyItems is how many items of busy windows a report still reads. That takes about a tenth of a second.
const manyItems = 10_000

// unknownTenant has the usage that only the provider's sums tell of.
const unknownTenant = "(unknown)"

// selection says which of the customers' items items.sql reads.
type selection struct {
	starts, ends []time.Time // of the spans in which they were enqueued, in order
	ids          []int64     // of further ones
	skips        bool        // there are busy hours between the spans
}

// skipsIn reports whether items that were enqueued in a span may be left out.
func (s selection) skipsIn(period span) bool {
	for i, start := range s.starts {
		if !start.After(period.From) && !s.ends[i].Before(period.To) {
			return false
		}
	}
	return s.skips
}

// everyItem returns the selection that skips nothing of the periods between some bounds.
func (d *source) everyItem(bounds []time.Time) selection {
	since := bounds[0].Add(-usualEarliness)
	until := bounds[len(bounds)-1].Add(d.lateness())
	return selection{starts: []time.Time{since}, ends: []time.Time{until}, ids: []int64{}}
}

// selectItems decides which items to read for the periods between some bounds.
func (r *reader) selectItems(ctx context.Context, db machine.DB, d *source, bounds []time.Time) error {
	first := bounds[0]
	last := bounds[len(bounds)-1]
	d.selected = d.everyItem(bounds)
	d.confirmed = nil
	if r.q.AllItems {
		return nil
	}
	var busyItems int64
	quiet := selection{skips: true}
	err := fetch.Rows(ctx, db, "find the hours with many items", metersSQL+busySQL, d.tenants, d.selected.starts[0], d.selected.ends[0]).
		One(&busyItems, &quiet.starts, &quiet.ends)
	if err != nil || busyItems <= cmp.Or(r.config.manyItems, manyItems) {
		return err
	}
	quiet.ids, err = fetch.Value[[]int64](ctx, db, "find items", metersSQL+notableSQL, d.tenants, first, last, r.cancelled)
	if err != nil {
		return err
	}
	d.selected = quiet
	return d.readConfirmed(ctx, db, r.Customers, span{From: first, To: last})
}

// selectHour returns the selection for a list of an hour's items.
func (d *source) selectHour(ctx context.Context, hour time.Time) (selection, error) {
	s := d.selected
	if !s.skips {
		return s, nil
	}
	ids, err := fetch.Value[[]int64](ctx, d.Pool, "find the hour's items",
		metersSQL+hourItemsSQL, ledger.Names(d.tenants), hour)
	s.ids = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.ids, ids))))
	return s, err
}

// confirmedSQL steps through the lanes, modes and meters, so that the table's key leads to the hours of the customers $1.
const confirmedSQL = `
WITH RECURSIVE meters AS (
    (SELECT exporter, mode, meter FROM weir.buckets ORDER BY 1, 2, 3 LIMIT 1)
     UNION ALL
    SELECT next.*
      FROM meters m, LATERAL (
           SELECT exporter, mode, meter FROM weir.buckets
            WHERE (exporter, mode, meter) > (m.exporter, m.mode, m.meter)
            ORDER BY 1, 2, 3
            LIMIT 1) next
)
SELECT m.*, b.*
  FROM meters m, unnest($1::text[]) name, LATERAL (
       SELECT customer, hour, events, value, coalesce(last_at, hour), coalesce(last_value, 0)
         FROM weir.buckets
        WHERE (exporter, mode, meter, customer) = (m.exporter, m.mode, m.meter, name) AND hour >= $2 AND hour < $3
       OFFSET 0) b`

// readConfirmed reads what the provider's sums have confirmed of each hour.
func (d *source) readConfirmed(ctx context.Context, db machine.DB, customers []string, s span) (err error) {
	rows := fetch.Rows(ctx, db, "read the confirmed hours", confirmedSQL, customers, s.From, s.To)
	d.confirmed, err = fetch.Collect(rows, func(row pgx.CollectableRow) (*items, error) {
		i := &items{in: d, kind: own, tenant: unknownTenant}
		a := &i.account
		return i, row.Scan(&a.lane, &a.mode, &a.meter, &a.customer, &i.at, &i.count, &i.sum, &i.last, &i.level)
	})
	return err
}

// skipsItems reports whether some of the book's items may not have been read.
func (b *book) skipsItems() bool {
	return slices.ContainsFunc(b.sources, func(d *source) bool { return d.selected.skipsIn(b.span) })
}

// hourIn is an hour of a tenant in a database. Without a tenant, it is that of all.
type hourIn struct {
	in     *source
	tenant string
	hour   time.Time
}

// hourlyItems adds up items by their hours, and keeps the order in which those came.
type hourlyItems struct {
	byHour map[hourIn]*items
	all    []*items
}

func (h *hourlyItems) add(place hourIn, i items) {
	if h.byHour == nil {
		h.byHour = map[hourIn]*items{}
	}
	if sum := h.byHour[place]; sum != nil {
		sum.count += i.count
		sum.sum = sum.sum.Add(i.sum)
		return
	}
	h.byHour[place] = &i
	h.all = append(h.all, &i)
}

func (h *hourlyItems) deduct(place hourIn, count int64, quantity decimal.Decimal) {
	if sum := h.byHour[place]; sum != nil {
		sum.count -= count
		sum.sum = sum.sum.Sub(quantity)
	}
}

// addWindowItems adds the items that the book's windows have enqueued, and that weren't read.
func (b *book) addWindowItems() {
	var unread hourlyItems
	for _, w := range b.windows {
		if w.in.selected.skips && w.adds() && w.dimensions == nil {
			unread.add(hourIn{w.in, w.tenant, b.hourOf(w.at)}, items{
				in: w.in, account: b.account, kind: ofWindow, tenant: w.tenant, at: w.at, last: w.at,
				count: w.items, sum: w.emitted.Add(w.corrected),
			})
		}
	}
	for _, i := range b.items {
		if i.kind == ofWindow && i.dimensions == nil {
			unread.deduct(hourIn{i.in, i.tenant, b.hourOf(i.at)}, i.count, i.sum)
		}
	}
	for _, i := range unread.all {
		i.count = max(i.count, 0) // a divided window has items in the period of its other piece, which cancel out
		i.readable = i.count
		if i.count > 0 || !i.sum.IsZero() {
			b.items = append(b.items, i)
		}
	}
}

// addOwnItems adds what the provider has confirmed beyond the book's items. It leaves out an hour that two periods share.
func (b *book) addOwnItems(confirmed []*items) {
	var unread hourlyItems
	for _, i := range confirmed {
		if b.has(i.at) && !i.at.Add(time.Hour).After(b.To) {
			unread.add(hourIn{in: i.in, hour: b.hourOf(i.at)}, *i)
		}
	}
	for _, i := range b.items {
		if i.fate == "" && i.dimensions == nil {
			unread.deduct(hourIn{in: i.in, hour: b.hourOf(i.at)}, i.count, i.sum)
		}
	}
	for _, i := range unread.all {
		i.readable = i.count
		if i.count > 0 {
			b.items = append(b.items, i)
		}
	}
}
