// Package fromstripe reads subscriptions, prices and invoices from Stripe, for packages periods and invoice. It uses the
// connection of a lane's exporter. Package evidence reads the sums and the error reports, which a relay needs too.
package fromstripe

import (
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// Records are all that billing reads from one account in one mode. They are safe for concurrent use.
type Records struct {
	*records
	account *account.Account
}

// Under this name, the embedded field differs from the type that has it.
type records = evidence.Records

// Of returns the records of an exporter's account.
func Of(e connection.Holder) *Records {
	c := connection.Of(e)
	return &Records{records: c.Records, account: c.Account}
}
