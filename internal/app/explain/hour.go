package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// The limits of an hour's list of items.
const (
	PageOfItems = 100
	maxSkip     = 100_000
)

// everyItemSQL begins a statement with the items of items.sql, none of them left in a sum.
var everyItemSQL = packsSQL + bundlesSQL + `, unpacked AS (SELECT id FROM packs), unbundled AS (SELECT unnest(ids) AS id FROM bundles)
` + itemsSQL

// listSQL follows items.sql.
const listSQL = `
SELECT id, tenant_key, at, coalesce(value, 0), coalesce(dimensions::text, ''), state, kind, fate, first_attempt_at
  FROM items
 WHERE (exporter, mode) = ($7, $8) AND (meter = $9 OR meter = '' AND feature = ANY ($10))
 ORDER BY at, id
 LIMIT $11`

// readHour gives each bill that has the hour its Detail.
func (r *reader) readHour(ctx context.Context) error {
	var chosen []int
	for i, b := range r.books {
		if b.From.Before(r.q.Hour.Add(time.Hour)) && b.To.After(r.q.Hour) {
			chosen = append(chosen, i)
		}
	}
	rows := r.q.Rows || r.q.Next != ""
	if rows && len(chosen) > 1 {
		return fmt.Errorf("%w: rows are shown for one meter and billing period at a time, but this hour has %d. "+
			"Choose one with --meter, and if need be with --lane or --at", ErrQuery, len(chosen))
	}
	for _, i := range chosen {
		b, bill := r.books[i], r.Bills[i]
		s := span{From: ledger.Later(b.From, r.q.Hour), To: ledger.Earlier(b.To, r.q.Hour.Add(time.Hour))}
		hour := b.within(s)
		bill.Detail = &Detail{Hour: r.q.Hour, Ledger: b.ledgerOf(hour, bill), Skipped: r.q.Skip}
		trails := b.trails(hour)
		bill.Detail.Raw = len(trails) > 0
		bill.Detail.Statuses = hour.statuses()
		if r.q.Summarize && hour.hasManyWindowItems() {
			bill.Detail.Summarized = true
		} else if err := r.listItems(ctx, hour, bill.Detail); err != nil {
			return err
		}
		if rows {
			var err error
			if bill.Detail.Rows, err = findRows(ctx, trails, r.q.Next, r.q.Hide); err != nil {
				return err
			}
		}
	}
	return nil
}

// ledgerOf returns the ledger of one of the book's hours. Its total is what the bill shows for that hour.
func (b *book) ledgerOf(hour *book, bill *Bill) Ledger {
	part := *hour
	part.windows = slices.DeleteFunc(slices.Clone(hour.windows), func(w *window) bool { return w.adds() && w.dimensions != nil })
	if b.levelled() {
		part.lasting = b.tally().lasting
	}
	if !slices.ContainsFunc(b.windows, (*window).peak) {
		return part.tally().Ledger
	}
	// Such windows span the period, so the hour's part is what its items have, and what no item has yet.
	l := Ledger{Total: b.tally().hours[b.hourOf(hour.From)]}
	for _, i := range hour.items {
		if i.dimensions == nil {
			l.send(i, b.quantity(i))
		}
	}
	code := b.nameless()
	for _, c := range []Code{Corrected, EarlierPrice, BeforeWeir, WrittenOff, Unsent, Held} {
		if bill.Steps.has(c) {
			code = c
		}
	}
	if code == Unexplained && b.lostItems() && !bill.Steps.has(Unexplained) {
		l.Sent = l.Steps.after(l.Total)
	}
	l.Steps.add(code, l.Sent.Sub(l.Steps.after(l.Total)))
	l.Steps = l.Steps.worded(b.provider)
	return l
}

// hasManyWindowItems reports whether windows have made more than a page of items that add up.
func (b *book) hasManyWindowItems() bool {
	var n int64
	for _, i := range b.items {
		if i.dimensions == nil && (i.kind == ofWindow || i.kind == copied) {
			n += i.count
		}
	}
	return n > PageOfItems && !b.levelled()
}

// statuses adds the items up by their status, the most frequent first. It returns nil for levels, which don't add up.
func (b *book) statuses() (all []StatusSum) {
	if b.levelled() {
		return nil
	}
	for _, i := range b.items {
		if i.dimensions != nil {
			continue
		}
		words := b.status(i.kind, i.fate, i.attempted)
		n := slices.IndexFunc(all, func(s StatusSum) bool { return s.Status == words })
		if n < 0 {
			n = len(all)
			all = append(all, StatusSum{Status: words})
		}
		all[n].Items += i.count
		all[n].Quantity = all[n].Quantity.Add(b.quantity(i))
	}
	slices.SortFunc(all, func(a, b StatusSum) int {
		return cmp.Or(cmp.Compare(b.Items, a.Items), cmp.Compare(a.Status, b.Status))
	})
	return all
}

// listItems sets a page of the hour's items.
func (r *reader) listItems(ctx context.Context, hour *book, into *Detail) error {
	var mu sync.Mutex
	all := []Item{}
	err := r.forItems().each(ctx, func(ctx context.Context, d *source) error {
		features := []string{}
		for _, i := range hour.items {
			if i.in == d {
				features = append(features, i.feature)
			}
		}
		if len(features) == 0 {
			return nil
		}
		s, err := d.selectHour(ctx, r.q.Hour)
		if err != nil {
			return err
		}
		rows := fetch.Rows(ctx, d.Pool, "list items",
			everyItemSQL+listSQL, r.aliases.of(hour.account), []time.Time{hour.From, hour.To}, r.cancelled, s.starts, s.ends, s.ids,
			hour.lane, hour.mode, hour.meter, ledger.Names(features), r.q.Skip+PageOfItems+1)
		found, err := fetch.Collect(rows, func(row pgx.CollectableRow) (Item, error) {
			i := Item{Database: d.Label}
			var kind string
			var fate Code
			var attempted *time.Time
			err := row.Scan(&i.ID, &i.Tenant, &i.At, &i.Quantity, &i.Dimensions, &i.State, &kind, &fate, &attempted)
			i.At, i.Dimensions, i.Status = i.At.UTC(), pairs(i.Dimensions, hour.hide), hour.status(kind, fate, attempted)
			if hour.formula == "count" && kind != ofWindow && kind != copied {
				i.Quantity = decimal.NewFromInt(1)
			}
			return i, err
		})
		mu.Lock()
		defer mu.Unlock()
		all = append(all, found...)
		return err
	})
	slices.SortFunc(all, func(a, b Item) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Database, b.Database))
	})
	all = all[min(r.q.Skip, len(all)):]
	into.Items, into.More = all[:min(PageOfItems, len(all))], len(all) > PageOfItems
	return err
}

// status says what has become of an item.
func (b *book) status(kind string, fate Code, attempted *time.Time) string {
	words := "Accepted"
	if fate != "" {
		words = wordings[position(fate)].name
	}
	switch kind {
	case carry:
		words += " (carried over)"
	case replacement:
		words += " (a replacement)"
	}
	if fate == "" && b.tooLate(attempted) {
		words += ", too late for the invoice"
	}
	return words
}

// tooLate reports whether the book's line is known to lack an item that was first attempted at a time.
func (b *book) tooLate(attempted *time.Time) bool {
	l := b.line
	return l != nil && l.bills() && l.missedBy(attempted) && !l.equalWith(attempted)
}
