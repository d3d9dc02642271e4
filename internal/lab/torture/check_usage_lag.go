package torture

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file has the checks of the bad day usageGathers.

// openItemsSQL counts the open items of each window, which is a customer's hour. Once its grace has passed, a window sends
// the rest of its usage in any case, and isn't counted.
const openItemsSQL = `
SELECT count(*)
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id),
       date_bin('1 hour', (o.payload ->> 'timestamp')::timestamptz, '2000-01-01Z') hour
 WHERE d.open AND now() < hour + interval '62 minutes'
 GROUP BY o.tenant_key, hour`

// checkOneItemEach returns an error unless an outage has left one item for each window.
func (w *world) checkOneItemEach(ctx context.Context) error {
	open, err := fetch.Values[int](ctx, w.db(), "count the open items", openItemsSQL)
	if err != nil {
		return err
	}
	if len(open) < regulars || slices.Max(open) > 1 {
		return fmt.Errorf("an outage must leave one item for each window of %d customers, and has left %v", regulars, open)
	}
	w.journal.note("the outage has left one item for each of %d windows", len(open))
	return nil
}

// arrival is an item with what the sandbox has billed for it.
type arrival struct {
	row
	rows  int
	stamp time.Time
}

// arrivals returns each customer's items in the order of their usage.
func (w *world) arrivals(items map[string]row) (map[string][]arrival, error) {
	byCustomer := map[string][]arrival{}
	for identifier, r := range items {
		entry, _ := w.provider.Entry(identifier)
		rows, err := strconv.Atoi(entry.Value)
		if err != nil || entry.Billed != 1 {
			return nil, fmt.Errorf("item %d is %s, and was billed %d times with the value %q", r.id, r.state, entry.Billed, entry.Value)
		}
		byCustomer[entry.Customer] = append(byCustomer[entry.Customer], arrival{row: r, rows: rows, stamp: entry.Timestamp})
	}
	for _, all := range byCustomer {
		slices.SortFunc(all, func(a, b arrival) int { return cmp.Or(a.stamp.Compare(b.stamp), cmp.Compare(a.id, b.id)) })
	}
	return byCustomer, nil
}

// usageJourneys returns the way of each row, or an error unless the sandbox has billed each once. A customer's rows commit
// one after the other, so the values of its items tell which item has which rows.
//
// A journey begins after the planned wait of every. That wait may also end sooner, when the row becomes part of an item.
func (w *world) usageJourneys(items map[string]row, commits usageCommits) ([]journey, error) {
	arrivals, err := w.arrivals(items)
	if err != nil {
		return nil, err
	}
	var all []journey
	for customer, rows := range commits {
		var itemOfRow []arrival
		for _, item := range arrivals[customer] {
			itemOfRow = append(itemOfRow, slices.Repeat([]arrival{item}, max(item.rows, 0))...)
		}
		if len(itemOfRow) != len(rows) {
			return nil, fmt.Errorf("%s has used %d, and was billed for %d", customer, len(rows), len(itemOfRow))
		}
		for i, committed := range rows {
			item := itemOfRow[i]
			due := commitTime{began: committed.began.Add(w.plan.Every), ended: committed.ended.Add(w.plan.Every)}
			if item.inserted.Before(due.began) {
				due.began = item.inserted
			}
			calls := w.provider.seen(item.identifier)
			accepted, _ := acceptedAt(w.history.rows[item.id])
			all = append(all, journey{commitTime: due, first: calls[0], last: calls[len(calls)-1], accepted: accepted})
		}
	}
	w.journal.note("%d rows have arrived in %d items", len(all), len(w.history.rows))
	return all, nil
}
