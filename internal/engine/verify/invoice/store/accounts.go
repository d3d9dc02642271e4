package store

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/scope"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/verdict"
	"github.com/weir-relay/weir/machine"
)

const dueAccountsSQL = `
SELECT DISTINCT customer, meter
  FROM (SELECT * FROM weir.invoice_lines WHERE ` + openSQL + ` OR review_until > now() OFFSET 0) l
 WHERE exporter = $1 AND mode = $2
   AND (` + openSQL + ` OR review_until > now() AND (compared_at >= $3 OR customer = ANY ($4)
        OR decisions @? '$[*].floor' AND (SELECT max(compared_at) >= $3 FROM weir.invoice_lines o
                                           WHERE (o.exporter, o.mode, o.customer) = ($1, $2, l.customer))))
 ORDER BY 1, 2`

// DueAccounts returns the accounts with an undecided debt, or with a decision whose grounds may have changed: one of
// the customer's lines since a time, or a subscription of one of the updated customers.
func DueAccounts(ctx context.Context, db machine.DB, lane, mode string, since time.Time, updated []string,
) ([]verdict.Account, error) {
	return fetch.Structs[verdict.Account](ctx, db, "read invoice lines", dueAccountsSQL, lane, mode, since, updated)
}

// debtsSQL also selects the write-offs that may count towards a period's limit, and the lines that got a carry.
const debtsSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4)
   AND (` + openSQL + ` OR review_until > now()
        OR (written_off <> 0 OR facts -> 'Gap' ? 'carried_in') AND period_end > now() - interval '15 months')
 ORDER BY period_start, id`

// ListDebts returns the lines that a decision about an account depends on, oldest first.
func ListDebts(ctx context.Context, db machine.DB, lane, mode string, of verdict.Account) ([]Stored, error) {
	return list(ctx, db, debtsSQL, lane, mode, of.Customer, of.Meter)
}

// rivalSQL finds another line for some of the same usage that was carried or is in force, and not replaced, or a gap
// that a person has written off. In another database than the first ($8), any write-off counts, and so does this line
// with a carry that no item shows. It also tells whether another copy of the database may have been at work since.
const rivalSQL = `
SELECT EXISTS (
       SELECT FROM weir.invoice_lines o
        WHERE (o.exporter, o.mode, o.customer, o.meter) = ($1, $2, $3, $4) AND (o.invoice, o.part) <> ($5, $6) AND tstzrange(o.period_start, o.period_end) && tstzrange($7, $9)
          AND NOT o.result ? 'replaced_by' AND NOT ` + standsAloneSQL + `
          AND (o.carried <> 0 OR CASE WHEN $8 THEN o.written_off > 0
                                      WHEN o.invoice <> '' THEN NOT o.facts ? 'Why'
                                      ELSE o.written_off > 0 AND (o.decisions @? '$[*] ? (@.actor == "weir"
                                           && (@.carried != 0 || @.written_off != 0 || @.free != 0))') IS NOT TRUE END))
       OR $8 AND EXISTS (SELECT FROM weir.invoice_lines
                          WHERE (exporter, mode, customer, invoice, part) = ($1, $2, $3, $5, $6)
                            AND carries > $10 AND carried <> 0),
       EXISTS (SELECT FROM weir.home WHERE gaps && tstzrange($9, NULL))`

// FindRival reports whether another line has some of a line's usage, and whether another copy of a database may have
// been at work since the line has ended.
func FindRival(ctx context.Context, c *scope.Config, s *Stored) (rival, restored bool, _ error) {
	rivals := make([]bool, len(c.Ledger()))
	copies := make([]bool, len(c.Ledger()))
	err := c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, part ledger.Part) error {
		return fetch.Rows(ctx, part.DB, "read invoice lines", rivalSQL,
			s.Lane, s.Mode, s.Customer, s.Meter, s.Invoice, s.Part(), s.Start, i > 0, s.End, s.carries).
			One(&rivals[i], &copies[i])
	})
	if err != nil {
		return false, false, err
	}
	return slices.Contains(rivals, true), slices.Contains(copies, true), nil
}

// correctedSQL selects an account's latest line that has ended by $5, and has billed at least $6.
const correctedSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4) AND invoice <> '' AND status <> 'not_compared'
   AND period_end <= $5 AND (result ->> 'invoiced')::numeric >= $6::numeric
 ORDER BY period_end + interval '0' DESC
 LIMIT 1`

// FindCorrected returns the earlier line that a line with usage below 0 may correct, or nil.
func FindCorrected(ctx context.Context, db machine.DB, s *Stored) (*Stored, error) {
	found, err := list(ctx, db, correctedSQL, s.Lane, s.Mode, s.Customer, s.Meter, s.Start, s.Lacks.Neg())
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return &found[0], nil
}

const openCarriesSQL = `
 WHERE id = ANY (ARRAY(SELECT id FROM weir.invoice_lines WHERE review_until > now() AND carried > 0))
   AND exporter || '' = $1 AND mode = $2 AND decisions @? '$[*].cost'
 ORDER BY review_until, id`

// OpenCarries returns the lines and gaps whose carry by the policy may not be invoiced yet, the most urgent first.
func OpenCarries(ctx context.Context, db machine.DB, lane, mode string) ([]Stored, error) {
	return list(ctx, db, openCarriesSQL, lane, mode)
}
