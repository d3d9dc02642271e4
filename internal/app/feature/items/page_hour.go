package items

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/machine"
)

// hourBill follows one customer's usage of one meter and hour from its rows to the provider's sum.
type hourBill struct {
	report.Hour
	Meter string
	From  time.Time
	Rows  int64

	Counted, Total, Emitted decimal.Decimal // by the rows, by the windows, and what those have made items of
	Carried                 decimal.Decimal // by the items that were found
	Waiting                 decimal.Decimal // the part of Total that isn't emitted, or in an item that isn't accepted

	Around []*hourBill // two hours before it, itself, and two after it
}

func (c *site) readHourBill(ctx context.Context, who, meter string, from time.Time) (*hourBill, error) {
	read := func(from time.Time) (*hourBill, error) {
		hour, err := report.ReadHour(ctx, c.Read, who, meter, from)
		b := &hourBill{Hour: hour, Meter: meter, From: from}
		b.add()
		return b, err
	}
	b, err := read(from)
	for offset := -2 * time.Hour; err == nil && len(b.Windows) > 0 && offset <= 2*time.Hour; offset += time.Hour {
		other := b
		if offset != 0 {
			other, err = read(from.Add(offset))
		}
		b.Around = append(b.Around, other)
	}
	return b, err
}

func (b *hourBill) add() {
	for _, w := range b.Windows {
		b.Rows, b.Counted, b.Total, b.Emitted = b.Rows+w.Rows, b.Counted.Add(w.Value), b.Total.Add(w.Total), b.Emitted.Add(w.Emitted)
	}
	for _, item := range b.Items {
		if b.Windows[0].Aggregate == "last" { // each item replaces the one before
			b.Carried, b.Waiting = decimal.Zero, decimal.Zero
		}
		b.Carried = b.Carried.Add(item.Value)
		if item.State != machine.Accepted && item.State != machine.Confirmed {
			b.Waiting = b.Waiting.Add(item.Value)
		}
	}
	b.Waiting = b.Waiting.Add(b.Total.Sub(b.Emitted))
}

// ids never returns nil, which would select all items.
func (b *hourBill) ids() []int64 {
	ids := []int64{}
	for _, item := range b.Items {
		ids = append(ids, item.ID)
	}
	return ids
}
