package fromstripe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"github.com/shopspring/decimal"
	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// invoiceJSON is an invoice. The SDK's own type reads a quantity of null as 0, and lacks quantity_decimal.
type invoiceJSON struct {
	sdk.APIResource
	ID          string `json:"id"`
	Customer    string `json:"customer"`
	Status      string `json:"status"`
	Reason      string `json:"billing_reason"`
	Collection  string `json:"collection_method"`
	Live        bool   `json:"livemode"`
	Created     int64  `json:"created"`
	PeriodStart int64  `json:"period_start"`
	Finalizes   int64  `json:"automatically_finalizes_at"`
	Advances    bool   `json:"auto_advance"`
	Paid        int64  `json:"amount_paid"`
	Transitions struct {
		Finalized     int64 `json:"finalized_at"`
		Voided        int64 `json:"voided_at"`
		Uncollectible int64 `json:"marked_uncollectible_at"`
	} `json:"status_transitions"`
	From           *struct{}               `json:"from_invoice"`
	CreditedBefore int64                   `json:"pre_payment_credit_notes_amount"`
	CreditedAfter  int64                   `json:"post_payment_credit_notes_amount"`
	Lines          evidence.List[lineJSON] `json:"lines"`
	Currency       string                  `json:"currency"`
	Discounts      []*sdk.Discount         `json:"discounts"`
	Discounted     []deductionJSON         `json:"total_discount_amounts"`
	Credits        []deductionJSON         `json:"total_pretax_credit_amounts"`
}

const thresholdInvoice = string(sdk.InvoiceBillingReasonSubscriptionThreshold)

type lineJSON struct {
	ID       string      `json:"id"`
	Amount   int64       `json:"amount"`
	Quantity json.Number `json:"quantity"`
	Decimal  json.Number `json:"quantity_decimal"`
	Period   struct {
		Start int64 `json:"start"`
		End   int64 `json:"end"`
	} `json:"period"`
	Pricing struct {
		Details struct {
			Price string `json:"price"`
		} `json:"price_details"`
	} `json:"pricing"`
	Parent struct {
		Item        parentJSON `json:"subscription_item_details"`
		InvoiceItem parentJSON `json:"invoice_item_details"`
	} `json:"parent"`
	Discountable *bool           `json:"discountable"`
	Discounts    []*sdk.Discount `json:"discounts"`
	Discounted   []deductionJSON `json:"discount_amounts"`
	Credits      []deductionJSON `json:"pretax_credit_amounts"` // with the discounts
}

type parentJSON struct {
	Subscription string `json:"subscription"`
	Item         string `json:"subscription_item"`
	InvoiceItem  string `json:"invoice_item"`
	Proration    bool   `json:"proration"`
}

func (l *lineJSON) subscription() string {
	return cmp.Or(l.Parent.Item.Subscription, l.Parent.InvoiceItem.Subscription)
}

func (l *lineJSON) invoiceItem() bool {
	return l.Parent.Item.Item == "" || l.Parent.Item.InvoiceItem != ""
}

// mayBeMetered spares reading the price that every invoice item for a plain amount has.
func (l *lineJSON) mayBeMetered() bool {
	return l.Pricing.Details.Price != "" && l.subscription() != "" && l.Period.Start < l.Period.End
}

func minute(unix int64) time.Time { return time.Unix(unix, 0).UTC().Truncate(time.Minute) }

// merge returns the invoice's lines that may be metered, with those of one item, price and period added up: tiers and
// flat fees have a line each.
func (in *invoiceJSON) merge() (lines []feeds.Line) {
	type key struct {
		item, price string
		start, end  int64
	}
	index, counted := map[key]int{}, map[int]bool{}
	for _, raw := range in.Lines.Data {
		k := key{raw.Parent.Item.Item, raw.Pricing.Details.Price, raw.Period.Start, raw.Period.End}
		if !raw.mayBeMetered() {
			continue
		}
		i, known := index[k]
		if !known {
			i, index[k] = len(lines), len(lines)
			lines = append(lines, in.line(&raw))
		}
		l, text := &lines[i], raw.Decimal
		if text == "" {
			text = raw.Quantity
		}
		if text == "" || raw.Amount < 0 { // it takes back what a threshold invoice has billed
			l.Total = l.Total || raw.Amount < 0
			continue
		}
		quantity, ok := payload.ParseDecimal(text.String())
		if !ok {
			l.Skip = fmt.Sprintf("the quantity %s isn't a number", payload.Clip([]byte(text)))
			continue
		}
		l.Quantity, l.Truncated, counted[i] = l.Quantity.Add(quantity), l.Truncated || raw.Decimal == "", true
	}
	for i := range lines {
		if !counted[i] && lines[i].Skip == "" {
			lines[i].Skip = "the line has no quantity, or is a credit"
		}
	}
	return lines
}

// line returns a line without its quantity and its meter.
func (in *invoiceJSON) line(raw *lineJSON) feeds.Line {
	l := feeds.Line{
		Invoice: in.ID, Customer: in.Customer, Subscription: raw.subscription(), Item: raw.Parent.Item.Item,
		Price: raw.Pricing.Details.Price, Start: minute(raw.Period.Start), End: minute(raw.Period.End), Quantity: decimal.Zero,
		Drafted: time.Unix(in.Created, 0), Fixed: time.Unix(in.Created, 0),
	}
	if in.PeriodStart > 0 {
		l.InvoiceStart = minute(in.PeriodStart)
	}
	// A renewal counts again when it is finalized. So does the invoice of a schedule's phase, which may be an update.
	if in.Transitions.Finalized > in.Created && in.Reason != thresholdInvoice {
		l.Fixed = time.Unix(in.Transitions.Finalized, 0)
	}
	removed := raw.invoiceItem()
	if removed { // it was counted when its price was removed, in the minute in which its period ends
		l.Drafted = l.End
		l.Doubt = "the line is an invoice item, as for a removed price, and Stripe doesn't say which usage it covers"
	}
	if in.From != nil {
		l.Drafted, l.Notes = l.End, append(l.Notes, "the invoice is a revision of another")
	}
	if in.CreditedBefore > 0 || in.CreditedAfter > 0 {
		l.Credited, l.Notes = true, append(l.Notes, "the invoice has credit notes, which aren't compared")
	}
	switch {
	case in.Status == string(sdk.InvoiceStatusVoid):
		l.Skip = "the invoice is void, so it bills nothing"
		// A subscription whose collection is paused voids its invoices at once, and on purpose.
		l.Void = in.Transitions.Voided > in.Transitions.Finalized+60 || in.Transitions.Voided == 0
		l.Forgiven = !l.Void
	case raw.Parent.Item.Proration && !removed:
		l.Skip = "it is a proration"
	case !l.Start.Before(l.End):
		l.Skip = "the line has no period, or one of less than a minute"
	case l.End.After(time.Unix(in.Created, 0).Add(time.Minute)):
		l.Skip = "the invoice was created before the line's period ended"
	case in.Status == string(sdk.InvoiceStatusUncollectible):
		l.Notes = append(l.Notes, "the invoice is marked uncollectible")
		// Paused collection does that at once. A later mark is a bad debt, which was billed like any other.
		l.Forgiven = in.Transitions.Uncollectible != 0 && in.Transitions.Uncollectible <= in.Transitions.Finalized+60
	}
	l.Interim = in.Reason == thresholdInvoice && !removed // until endsPeriod says otherwise
	return l
}
