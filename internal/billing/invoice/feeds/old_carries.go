package feeds

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// An invoice of any age may be regenerated, and then bills again what was carried from it. So each visit of a customer
// reads back to such invoices. That may take more pages, but no further visit.

// CarriedInvoices has when the periods of a customer's invoices begin, by id.
type CarriedInvoices map[string]time.Time

// read is Accounts.Account. From before since, it adds the lines of those invoices that are void, and of their
// replacements.
func (all CarriedInvoices) read(ctx context.Context, from Accounts, customer string, since time.Time, b *Budget,
) (Account, error) {
	oldest := since
	for _, start := range all {
		oldest = ledger.Earlier(oldest, start)
	}
	a, err := from.Account(ctx, customer, oldest, b)
	if oldest.Equal(since) {
		return a, err
	}
	revised := map[string]bool{}
	for _, l := range a.Lines {
		if _, carried := all[l.Invoice]; carried && (l.Void || l.ReplacedBy != "") {
			revised[l.Invoice] = true
			revised[l.ReplacedBy] = true
		}
	}
	a.Lines = slices.DeleteFunc(a.Lines, func(l Line) bool {
		return ledger.Later(l.End, l.Fixed).Before(since) && !revised[l.Invoice]
	})
	return a, err
}
