package invoicing

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// The statuses of subscriptions and invoices, and the reasons of invoices, as Stripe spells them.
const (
	Trialing = "trialing"
	Active   = "active"
	Paused   = "paused"
	Canceled = "canceled"

	Incomplete        = "incomplete"
	IncompleteExpired = "incomplete_expired"
	PastDue           = "past_due"
	Unpaid            = "unpaid"

	Draft         = "draft"
	Open          = "open"
	Paid          = "paid"
	Void          = "void"
	Uncollectible = "uncollectible"

	reasonCreate    = "subscription_create"
	reasonCycle     = "subscription_cycle"
	reasonUpdate    = "subscription_update"
	reasonThreshold = "subscription_threshold"
)

// Subscription is a customer's subscription. Its period is that of its shortest interval. A zero time means none.
type Subscription struct {
	ID, Customer, Status string
	Flexible             bool // the billing mode
	SendInvoice          bool // its invoices stay open until they are paid by request
	PaymentMethod        string
	AwaitsPayment        bool   // its first invoice is only paid by request
	ThresholdResets      bool   // a threshold invoice ends the period
	WithoutPayment       string // what a trial ends in without a payment method: create_invoice, pause or cancel
	Metadata             map[string]string
	Items                []Item
	Pause                Pause
	PendingUpdate        *PendingUpdate
	LatestInvoice        string
	Discounts            []Discount

	Created, Anchor, Start, End time.Time
	TrialEnd                    time.Time
	TrialStart                  time.Time // of the first trial in classic mode, and of the latest in flexible mode
	CancelAt, CanceledAt, Ended time.Time
	CancelAtPeriodEnd           bool

	pending  []charge  // invoice items for the next invoice
	changed  bool      // a metered price has changed in this period
	checked  time.Time // when thresholds were last checked
	declined time.Time // when it became past due
	invoices []*Invoice
	invoiced []Line // the invoice items that are no longer pending
	order    int    // in Books.Subscriptions
	version  int    // of its scheduled step
}

// Pause is pause_collection.
type Pause struct {
	Behavior string // keep_as_draft, mark_uncollectible or void; "" for none
	Resumes  time.Time
}

// Item is a subscription item.
type Item struct {
	ID        string
	Price     *Price
	Quantity  int64 // if it is licensed
	Threshold int64 // usage_gte; 0 for none
	Created   time.Time

	since   time.Time       // it bills usage from then on
	changed bool            // its price has changed in this period
	billed  decimal.Decimal // by threshold invoices of this period
}

// Invoice is an invoice of a subscription.
type Invoice struct {
	ID, Customer, Subscription, Currency string
	Status                               string // "" until the draft is created
	Reason                               string
	SendInvoice                          bool
	Lines                                []Line
	CreditedBefore, CreditedAfter        int64 // cents of credit notes: before the payment, and after it
	Discounts                            []Discount

	Created, Start, End                            time.Time
	Finalizes                                      time.Time // by itself; zero if it doesn't
	FinalizedAt, PaidAt, VoidedAt, UncollectibleAt time.Time

	charges []charge
}

// Line is a line of an invoice.
type Line struct {
	ID          string
	Item        string // the subscription item; "" for an invoice item
	InvoiceItem string
	Price       *Price // nil if it shows none
	Quantity    decimal.NullDecimal
	Amount      int64
	Proration   bool
	Start, End  time.Time
	Date        time.Time // when its invoice item was created
}

// charge is what an invoice bills for one item. It becomes one line, or several.
type charge struct {
	item, invoiceItem string
	removed           string // the item whose former price it bills
	price             *Price
	start, end        time.Time
	shownStart        time.Time
	quantity          decimal.Decimal
	billed            decimal.Decimal     // of the quantity, by threshold invoices
	prorated          decimal.NullDecimal // the amount of a proration
	free              bool                // in a trial
	counts, recounts  bool                // the quantity is read from the ledger for the draft; for finalizing
}

// Event is a change of a subscription or an invoice, with a copy of one of them, a credit note, a customer's
// deletion, or a meter's new status.
type Event struct {
	ID, Type     string
	Created      time.Time
	Subscription *Subscription
	Previous     *Subscription // before an update of its items; otherwise nil
	Invoice      *Invoice
	CreditNote   *CreditNote
	Meter        *metering.Meter
	Customer     string

	listed time.Time
}

func newID(prefix string) string { return prefix + "_" + rand.Text()[:24] }

func refuse(param, format string, args ...any) *metering.Problem {
	return &metering.Problem{Param: param, Message: fmt.Sprintf(format, args...)}
}

// Unsupported refuses something that Stripe can do, but the sandbox can't.
func Unsupported(param, what string) *metering.Problem {
	return refuse(param, "The sandbox doesn't imitate %s.", what)
}

// PendingUpdate is a change of a subscription that waits for the payment of its invoice.
// See docs.stripe.com/billing/subscriptions/pending-updates.
type PendingUpdate struct {
	Expires time.Time    // its invoice is voided then
	After   Subscription // as the change would leave it

	invoice *Invoice
}

// CreditNote takes an amount off a finalized invoice, whose lines stay as they are.
type CreditNote struct {
	ID, Invoice, Customer, Currency string
	Amount                          int64 // in cents
	AfterPayment                    bool
	Created                         time.Time
}
