package store

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// rivalSQL finds another line for some of the same usage that was carried or is in force, and not replaced, or a gap
// that a person has written off. In another database than the first ($8), any write-off counts, and so does this line
// with a carry that no item shows. It also tells whether another copy of the database may have been at work since.
// The lines $11 of the first database are no rivals.
const rivalSQL = `
SELECT EXISTS (
       SELECT FROM weir.invoice_lines o
        WHERE (o.exporter, o.mode, o.customer, o.meter) = ($1, $2, $3, $4) AND (o.invoice, o.part) <> ($5, $6) AND tstzrange(o.period_start, o.period_end) && tstzrange($7, $9)
          AND ($8 OR o.id <> ALL ($11::bigint[]))
          AND NOT o.result ? 'replaced_by' AND NOT ` + standsAloneSQL + `
          AND (o.carried <> 0 OR CASE WHEN $8 THEN o.written_off > 0
                                      WHEN o.invoice <> '' THEN NOT o.facts ? 'Why'
                                      ELSE o.written_off > 0 AND (o.decisions @? '$[*] ? (@.actor == "weir"
                                           && (@.carried != 0 || @.written_off != 0 || @.free != 0))') IS NOT TRUE END))
       OR $8 AND EXISTS (SELECT FROM weir.invoice_lines
                          WHERE (exporter, mode, customer, invoice, part) = ($1, $2, $3, $5, $6)
                            AND carries > $10 AND carried <> 0),
       EXISTS (SELECT FROM weir.home WHERE gaps && tstzrange($9, NULL))`

// overlappingSQL selects the other invoiced lines of an account that have some of the time from $6 to $7.
const overlappingSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4) AND id <> $5 AND invoice <> ''
   AND tstzrange(period_start, period_end) && tstzrange($6, $7)`

// Overlapping returns the other finalized lines that have some of a line's time.
func Overlapping(ctx context.Context, db machine.DB, s *Stored) ([]Stored, error) {
	return list(ctx, db, overlappingSQL, s.Lane, s.Mode, s.Customer, s.Meter, s.ID, s.Start, s.End)
}

// Rivalry is what else may have billed a line's usage.
type Rivalry struct {
	Rival    bool // another line has some of the usage
	Restored bool // another copy of a database may have been at work since the line has ended
}

// FindRival returns a line's Rivalry, apart from the lines with some ids.
func FindRival(ctx context.Context, c *scope.Config, s *Stored, harmless []int64) (found Rivalry, err error) {
	harmless = append([]int64{}, harmless...) // nil would be NULL
	rivals := make([]bool, len(c.Ledger()))
	copies := make([]bool, len(c.Ledger()))
	err = c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, part ledger.Part) error {
		return fetch.Rows(ctx, part.DB, "read invoice lines", rivalSQL,
			s.Lane, s.Mode, s.Customer, s.Meter, s.Invoice, s.Part(), s.Start, i > 0, s.End, s.carries, harmless).
			One(&rivals[i], &copies[i])
	})
	found.Rival = slices.Contains(rivals, true)
	found.Restored = slices.Contains(copies, true)
	return found, err
}

// DividesWith reports whether another line is on a meter that has replaced this line's, or the reverse, and has no more
// than its own usage. Lines of one invoice are always compared together, which gives each item to only one of them.
func (s *Stored) DividesWith(o *Stored) bool {
	mayHaveMore := func(c verdict.Cause) bool { return !c.Code.IsMissed() || c.Possible }
	return s.Invoice == o.Invoice && !s.Facts.Until.Equal(o.Facts.Until) &&
		o.Status != verdict.NotCompared && !slices.ContainsFunc(o.Causes, mayHaveMore)
}

// Charged returns how much of what the line lacks was carried, or may have been billed by hand.
func (s *Stored) Charged() decimal.Decimal {
	total := s.Carried
	for _, d := range s.made() {
		if d.Intent != settle.Waived {
			total = total.Add(d.WrittenOff)
		}
	}
	return total
}

// Twice returns how much of what the line bills another line has billed too.
func (s *Stored) Twice() (total decimal.Decimal) {
	for _, c := range s.Causes {
		if c.Code == verdict.BilledTwice {
			total = total.Add(c.Quantity)
		}
	}
	return total
}
