package admin

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"time"

	explained "github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// Explain says why a customer is billed what it is billed, by all databases. One of several may take patience for each step.
func Explain(ctx context.Context, all shards.Set, patience time.Duration, q explained.Query) (*explained.Report, error) {
	r, err := explained.Read(ctx, explainConfig(all, patience), q)
	return r, asInputError(err)
}

// Outline returns what is known of Explain's report without reading an item.
func Outline(ctx context.Context, all shards.Set, patience time.Duration, q explained.Query) (*explained.Outline, error) {
	o, err := explained.ReadOutline(ctx, explainConfig(all, patience), q)
	return o, asInputError(err)
}

func asInputError(err error) error {
	if errors.Is(err, explained.ErrQuery) {
		return action.Inputf("%w", err)
	}
	return err
}

func explainConfig(all shards.Set, patience time.Duration) explained.Config {
	c := explained.Config{Lanes: map[string]explained.Lane{}, Patience: patience, HeldFor: func(reason string) string {
		words := count.HeldFor(reason).Title
		return strings.ToLower(words[:1]) + words[1:]
	}}
	for _, d := range all {
		db := Of(all, d, slog.New(slog.DiscardHandler))
		c.Databases = append(c.Databases, explained.Database{
			Label: d.Label, Pool: d.Pool, ReadUnbilled: db.readUnbilled, ReadComparisons: db.Comparisons,
		})
	}
	c.Events = map[string]string{}
	for meter := range all[0].Settings.Usage.Meters {
		c.Events[meter] = all[0].Settings.Event(meter)
	}
	for name, l := range all[0].Settings.Lanes {
		p := provider.Of(l.Type)
		c.Lanes[name] = explained.Lane{Provider: p.Name, Aliases: p.Aliases, Features: all[0].Settings.Features(name)}
	}
	return c
}

// readUnbilled returns as much of the unbilled usage as can be read.
func (db *Database) readUnbilled(ctx context.Context) (unbilled.Usage, error) {
	o, err := db.Overview(ctx)
	if err != nil {
		return nil, err
	}
	return o.Usage, o.Err()
}

// ExportReport writes a report as CSV, with a line for each figure. The column level says which lines add up.
func ExportReport(w io.Writer, r *explained.Report) error {
	var lines [][]any
	for _, u := range r.Unread {
		lines = append(lines, []any{"", "", "", "", "", "", "unread_database", "", u.Database, "", u.Error})
	}
	for _, note := range r.Notes {
		lines = append(lines, []any{"", "", "", "", "", "", "note", "", "", "", note})
	}
	for _, sum := range r.Unbilled {
		for _, s := range sum.Shares {
			var quantity any = ""
			if s.Quantity.HasNumber() {
				quantity = s.Quantity.Amount.Sub(s.Quantity.Refund)
			}
			detail := sum.Why + ": " + s.Quantity.String() + " for " + s.Who()
			lines = append(lines, []any{s.Customer, sum.Meter, "", "", "", "", "unbilled", "", sum.Reason, quantity, detail})
		}
	}
	for _, b := range r.Bills {
		id := ""
		if b.Invoice != nil {
			id = b.Invoice.ID
		}
		add := func(level string, at time.Time, name, quantity, detail any) {
			lines = append(lines, []any{b.Customer, b.Meter, b.Lane, b.From, b.To, id, level, at, name, quantity, detail})
		}
		var never time.Time
		add("total", never, "", b.Total, b.Reading)
		for _, s := range b.Steps {
			add("difference", never, s.Code, s.Quantity, s.Why)
		}
		add("sent", never, "", b.Sent, "")
		if b.Invoice != nil {
			for _, s := range b.Invoice.Steps {
				add("invoice_difference", never, s.Code, s.Quantity, s.Why)
			}
			add("invoiced", never, b.Invoice.Status, b.Invoice.Quantity, b.Invoice.Outcome())
		}
		for _, note := range b.Notes {
			add("note", never, "", "", note)
		}
		for i, shares := range [][]explained.Share{b.Dimensions, b.Tenants, b.Databases} {
			for _, s := range shares {
				add([]string{"dimensions", "tenant", "database"}[i], never, s.Name, s.Quantity, "")
			}
		}
		for _, d := range b.Days {
			add("day", d.Day, "", d.Quantity, "")
			for _, h := range d.Hours {
				add("hour", h.Hour, "", h.Quantity, "")
			}
		}
		if b.Detail == nil {
			continue
		}
		for _, i := range b.Detail.Items {
			add("item", i.At, i.Name(), i.Quantity, strings.TrimSuffix(i.Status+"; "+i.Dimensions, "; "))
		}
		if b.Detail.More {
			add("note", b.Detail.Hour, "", "", "The hour has more items.")
		}
		if b.Detail.Rows != nil {
			for _, row := range b.Detail.Rows.Rows {
				add("row", row.At, row.Key, row.Value, row.Dimensions)
			}
			add("note", b.Detail.Hour, "", "", b.Detail.Rows.Summary)
		}
	}
	return export(w, "csv", lines, "customer,meter,lane,period_from,period_to,invoice,level,at,name,quantity,detail", func(line []any) []any { return line })
}
