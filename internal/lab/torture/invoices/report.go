package invoices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// UnmarshalJSON reads a number of cents, which is a quantity in hundredths, or a decimal in quotes.
func (q *quantity) UnmarshalJSON(text []byte) error {
	decimal, err := strconv.Unquote(string(text))
	if err != nil {
		return json.Unmarshal(text, (*int64)(q))
	}
	f, err := strconv.ParseFloat(decimal, 64)
	*q = quantity(math.Round(f * float64(unit)))
	return err
}

// statements are all that weir says about the invoices.
type statements struct {
	late     []*reported // as relays have stored them by themselves
	compared []*reported
	carries  []carry
}

// statements asks weir. It checks that weir doctor fails because of invoices exactly if a difference is unsettled.
func (w *world) statements(ctx context.Context) (s statements, err error) {
	var late struct{ Lines []*reported }
	type finding struct{ Level, What string }
	var findings []finding
	var compared struct{ Lanes []struct{ Lines []*reported } }
	err = errors.Join(
		w.ask(ctx, &late, "invoices", "late"),
		w.ask(ctx, &findings, "doctor", "--offline"),
		w.ask(ctx, &compared, "invoices", "--since", "365d", "--max-requests", "10000")) // LAST: it stores its results
	if err != nil {
		return s, err
	}
	fails := slices.ContainsFunc(findings, func(f finding) bool { return f.Level == "fail" && strings.Contains(f.What, "invoice line") })
	if fails != (len(late.Lines) > 0) {
		return s, fmt.Errorf("%s: %d differences are unsettled, and weir doctor finds %v", wrongReport, len(late.Lines), findings)
	}
	for _, lane := range compared.Lanes {
		s.compared = append(s.compared, lane.Lines...)
	}
	s.late = late.Lines
	for _, r := range slices.Concat(s.late, s.compared) {
		r.Customer = w.biller.named(r.Customer)
	}
	s.carries, err = w.readCarries(ctx)
	return s, err
}

// ask runs a command that reports, with the relay's role.
func (w *world) ask(ctx context.Context, result any, args ...string) error {
	out, code, err := w.command(ctx, stage.RelayRole, append(args, "--json")...)
	if err = errors.Join(err, json.Unmarshal(out, result)); err != nil || code != 0 && code != 3 {
		return errors.Join(err, fmt.Errorf("weir %v ends with %d: %.500s", args, code, out))
	}
	return nil
}

// lacks returns the usage of a line's time that relays have listed as unbilled.
func (s statements) lacks(l *line) (q quantity) {
	for _, r := range s.late {
		within := r.End.After(l.start) && !r.End.After(l.end.Add(time.Minute))
		if within && r.Customer == l.customer && r.Meter == l.meter.name {
			q += max(r.Amount, 0)
		}
	}
	return q
}

// about adds to a line's outcome what weir says about it.
func (s statements) about(o *outcome) {
	is := func(invoice, customer, meter string, end time.Time) bool {
		if invoice != o.billed.invoice || customer != o.customer || meter != o.meter.name {
			return false
		}
		return end.Equal(o.billed.end) || o.dropped && end.After(o.start) && !end.After(o.end.Add(time.Minute))
	}
	for _, r := range s.compared {
		if is(r.Invoice, r.Customer, r.Meter, r.End) {
			o.report = r
		}
	}
	for _, r := range s.late {
		if is(r.Invoice, r.Customer, r.Meter, r.End) {
			o.listed += r.Amount
		}
	}
	for _, c := range s.carries {
		if is(c.Invoice, c.Customer, c.Meter, c.End) {
			o.carried += c.Amount
		}
	}
}
