package admin

import (
	"bufio"
	"context"
	"io"

	"github.com/shopspring/decimal"

	explained "github.com/weir-relay/weir/internal/app/explain"
)

// brokenOff is in the last line of a file whose events couldn't all be read.
const brokenOff = "THE EXPORT HAS BROKEN OFF. Export it again."

// ExportForCustomer writes the billed events of a report's bills as CSV, in a form that can go to the customer. If reading
// fails after the first event, the last line says so.
func ExportForCustomer(ctx context.Context, w io.Writer, r *explained.Report) error {
	buffer := bufio.NewWriterSize(w, 64<<10)
	write, err := writer(buffer, "csv", "time,reference,meter,dimensions,quantity", func(cells []any) []any { return cells })
	if err != nil {
		return err
	}
	begun := false
	err = r.CustomerLines(ctx, func(l *explained.CustomerLine) error {
		begun = true
		return write([]any{l.At, l.Reference, l.Meter, l.Dimensions, l.Quantity})
	})
	if err == nil {
		return buffer.Flush()
	}
	if begun && write([]any{"", brokenOff, "", "", ""}) == nil {
		_ = buffer.Flush() // the first error counts
	}
	return asInputError(err)
}

const eventsHeader = "at,type,reference,value,used,billed,status,customer,meter,invoice,tenant,subject_kind,source," +
	"dimensions,key,lane,item,identifier"

// ExportEvents writes all events of a report's bills as CSV, with weir's own sums and all columns. If reading fails after
// the first event, the last line says so.
func ExportEvents(ctx context.Context, w io.Writer, r *explained.Report) error {
	buffer := bufio.NewWriterSize(w, 64<<10)
	write, err := writer(buffer, "csv", eventsHeader, eventCells)
	if err != nil {
		return err
	}
	begun := false
	err = r.Events(ctx, func(e *explained.Event) error {
		begun = true
		return write(e)
	})
	switch {
	case err == nil && !begun:
		err = write(&explained.Event{Bill: &explained.Bill{}, Type: explained.EventsEnd, Status: "Nothing was used or invoiced in this period."})
	case err != nil && begun:
		broken := &explained.Event{Bill: &explained.Bill{}, Type: "incomplete", Status: brokenOff}
		if write(broken) == nil {
			_ = buffer.Flush() // the first error counts
		}
	}
	if err != nil {
		return err
	}
	return buffer.Flush()
}

func eventCells(e *explained.Event) []any {
	number := func(n decimal.NullDecimal) any {
		if !n.Valid {
			return ""
		}
		return n.Decimal
	}
	invoice := ""
	if e.Bill.Invoice != nil {
		invoice = e.Bill.Invoice.ID
	}
	return []any{e.At, string(e.Type), e.Reference, number(e.Value), number(e.Used), number(e.Billed), e.Status, e.Bill.Customer,
		e.Bill.Meter, invoice, e.Tenant, e.SubjectKind, e.Source, e.Dimensions, e.Key, e.Bill.Lane, e.Item, e.Identifier}
}
