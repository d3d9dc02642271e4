package invoices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"
)

// reported is what weir invoices says about a line.
type reported struct {
	Invoice, Meter string
	Start          time.Time `json:"period_start"`
	End            time.Time `json:"period_end"`
	Status, Why    string
	Difference     quantity
	Causes         []struct{ Code string }
}

func (r *reported) String() string {
	if r == nil {
		return "nothing"
	}
	return fmt.Sprintf("%s %v %v %s", r.Status, r.Difference, r.Causes, r.Why)
}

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

// report returns weir's comparison of all invoices.
func (w *world) report(ctx context.Context) ([]*reported, error) {
	out, code, err := w.command(ctx, operatorRole, "invoices", "--json", "--since", "36500d", "--max-requests", "10000")
	var report struct{ Lanes []struct{ Lines []*reported } }
	if err = errors.Join(err, json.Unmarshal(out, &report)); err != nil || len(report.Lanes) != 1 || code != 0 && code != 3 {
		return nil, errors.Join(err, fmt.Errorf("weir invoices ends with %d: %.500s", code, out))
	}
	return report.Lanes[0].Lines, nil
}
