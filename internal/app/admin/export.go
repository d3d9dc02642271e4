package admin

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Export writes the items that f selects, as csv or ndjson: all of them if f.Limit is 0.
func Export(ctx context.Context, db machine.DB, w io.Writer, format string, f inspect.Filter) error {
	write, err := ItemWriter(w, format)
	if err != nil {
		return err
	}
	return each(ctx, db, f, write)
}

// ItemWriter returns a function that writes an item as a line of csv or ndjson.
func ItemWriter(w io.Writer, format string) (func(*machine.Record) error, error) {
	const header = "id,state,lane,reason,detail,tenant,subject_kind,subject,source,order_key,mode,mapping_version," +
		"customer,meter,value,usage_at,attempts,inserted_at,identifier,payload"
	return writer(w, format, header, func(r *machine.Record) []any {
		u := UsageOf(r)
		var value any = u.Value
		if !u.Valued {
			value = ""
		}
		return []any{r.ID, r.State, r.Exporter, r.Code(), r.Reason(), r.TenantKey, r.SubjectKind, r.SubjectRef, deref(r.Source), deref(r.OrderKey),
			r.Mode, r.MappingVersion, u.Customer, u.Meter, value, u.At, r.Attempts, r.InsertedAt, r.Identifier, string(r.Payload)}
	})
}

// ExportActs writes acts as csv or ndjson.
func ExportActs(w io.Writer, format string, acts []*action.Act) error {
	return export(w, format, acts, "operation,at,looked_by,actor,action,selection,asked,done,left,reason,token,finished_at", func(a *action.Act) []any {
		return []any{a.ID, a.At, a.LookedBy, a.Actor, a.Action, a.Selection, a.Asked, a.Done, a.Left, a.Reason, a.Token, deref(a.FinishedAt)}
	})
}

// ExportBills writes the bills of a preview as CSV.
func ExportBills(w io.Writer, bills []Bill) error {
	return export(w, "csv", bills, "customer,tenant,meter,items,value,first,last", func(b Bill) []any {
		return []any{b.Customer, b.Tenant, b.Meter, b.Items, b.Figure(), b.First, b.Last}
	})
}

func export[T any](w io.Writer, format string, all []T, header string, row func(T) []any) error {
	write, err := writer(w, format, header, row)
	for i := 0; err == nil && i < len(all); i++ {
		err = write(all[i])
	}
	return err
}

func writer[T any](w io.Writer, format, header string, row func(T) []any) (func(T) error, error) {
	switch format {
	case "ndjson":
		return func(v T) error {
			line, err := sanitize.JSON(v)
			if err == nil {
				_, err = w.Write(line)
			}
			return err
		}, nil
	case "csv":
		_, err := fmt.Fprintln(w, header)
		var line []byte
		return func(v T) error {
			line = line[:0]
			for _, value := range row(v) {
				text, isText := value.(string)
				if !isText || !isPlain(text) {
					text = quoted(cell(value))
				}
				line = append(append(line, text...), ',')
			}
			line[len(line)-1] = '\n'
			_, err := w.Write(line)
			return err
		}, err
	}
	return nil, action.Inputf("format %q: must be csv or ndjson", format)
}

// isPlain reports whether a text is a word or an id, which cell and quoted would leave as it is. Most cells are.
func isPlain(text string) bool {
	for i, c := range []byte(text) {
		switch {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9', 'A' <= c && c <= 'Z', c == '_', c == '-' && i > 0:
		default:
			return false
		}
	}
	return true
}

// quoted returns a cell as a CSV file has it. Unlike encoding/csv, it also quotes semicolons, at which spreadsheets
// split lines in many countries.
func quoted(cell string) string {
	if strings.ContainsAny(cell, `,;"`) || cell != strings.TrimSpace(cell) {
		return `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
	}
	return cell
}

// cell returns a value for CSV. Text that a spreadsheet would run as a formula gets an apostrophe; numbers stay numbers.
func cell(value any) string {
	switch v := value.(type) {
	case decimal.Decimal:
		return v.String()
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.UTC().Format("2006-01-02T15:04:05.999999-07:00")
	}
	s := sanitize.Line(fmt.Sprint(value))
	if strings.IndexAny(strings.TrimSpace(s), "=+-@") == 0 {
		return "'" + s
	}
	return s
}
