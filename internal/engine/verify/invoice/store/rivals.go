package store

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/scope"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/verdict"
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

// Rivalry is what else may have billed a line's usage, or may yet.
type Rivalry struct {
	Rival    bool // another line has some of the usage
	Yields   bool // all of it is owed on the line of the subscription that goes on
	Restored bool // another copy of a database may have been at work since the line has ended
}

// FindRival returns a line's Rivalry. goesOn is the subscription that would bill a carry, or "".
func FindRival(ctx context.Context, c *scope.Config, s *Stored, goesOn string) (found Rivalry, _ error) {
	others, err := list(ctx, c.DB, overlappingSQL, s.Lane, s.Mode, s.Customer, s.Meter, s.ID, s.Start, s.End)
	if err != nil {
		return Rivalry{}, err
	}
	harmless := []int64{} // nil would be NULL
	for i := range others {
		o := &others[i]
		switch {
		case s.dividesWith(o):
			harmless = append(harmless, o.ID)
		case !s.lacksTheSame(o):
		case o.Subscription == goesOn:
			found.Yields = true
		case s.Subscription == goesOn && o.isAtMostWaived():
			harmless = append(harmless, o.ID)
		}
	}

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

// dividesWith reports whether another line is on a meter that has replaced this line's, or the reverse, and has no more
// than its own usage. Lines of one invoice are always compared together, which gives each item to only one of them.
func (s *Stored) dividesWith(o *Stored) bool {
	mayHaveMore := func(c verdict.Cause) bool { return !c.Code.IsMissed() || c.Possible }
	return s.Invoice == o.Invoice && !s.Facts.Until.Equal(o.Facts.Until) &&
		o.Status != verdict.NotCompared && !slices.ContainsFunc(o.Causes, mayHaveMore)
}

// lacksTheSame reports whether the lines of two subscriptions lack the same late usage, and nothing else. Within a time
// that both have, what is late for one invoice is late for each that was fixed before it. So equal amounts prove that.
func (s *Stored) lacksTheSame(o *Stored) bool {
	mine, theirs := s.Facts.Missed, o.Facts.Missed
	return !settle.MayMatch(s.Subscription, o.Subscription) && s.Facts.Line.MeterID == o.Facts.Line.MeterID &&
		s.lacksOnlyLate() && o.lacksOnlyLate() && s.Lacks.Equal(o.Lacks) &&
		!mine.Start.IsZero() && mine.Start.Equal(theirs.Start) && mine.End.Equal(theirs.End)
}

func (s *Stored) lacksOnlyLate() bool {
	return s.Invoice != "" && len(s.Causes) == 1 && s.Lacks.IsPositive() && s.Lacks.Equal(s.Facts.Late) && !s.Facts.Crossed
}

// isAtMostWaived reports whether nobody has carried any of the line's usage, or may have billed it by hand.
func (s *Stored) isAtMostWaived() bool {
	mayBeBilled := func(d settle.Decision) bool { return !d.WrittenOff.IsZero() && d.Intent != settle.Waived }
	return s.Carried.IsZero() && !slices.ContainsFunc(s.made(), mayBeBilled)
}
