package store

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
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
