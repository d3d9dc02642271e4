package sandbox

import (
	"slices"
	"sync"
	"time"
)

// Invoicing has the switches for what Metronome's staff set, or its reference leaves open.
type Invoicing struct {
	// Grace is how long after its period an invoice is finalized. Defaults to 24 hours. Negative: at once.
	Grace time.Duration
	// OmitZeros leaves out the line items without usage.
	OmitZeros bool
	// Summaries leaves the line items out of lists of invoices.
	Summaries bool
}

// Invoice is an invoice for usage.
type Invoice struct {
	ID       string     `json:"id"`
	Type     string     `json:"type"`   // USAGE or USAGE_CONSOLIDATED
	Status   string     `json:"status"` // DRAFT, FINALIZED or VOID
	Customer string     `json:"customer_id"`
	Contract string     `json:"contract_id"`
	From     time.Time  `json:"start_timestamp"`
	To       time.Time  `json:"end_timestamp"`
	Issued   time.Time  `json:"issued_at"`
	Replaces string     `json:"regenerated_from_invoice_id,omitempty"`
	Billable string     `json:"billable_status"` // billable or unbillable
	Items    []LineItem `json:"line_items,omitzero"`

	contract *Contract
}

// book is what the sandbox bills by. Its lock is taken before the sandbox's.
type book struct {
	sync.Mutex
	products  []Product
	rates     []Rate // by their beginning
	contracts []*Contract
	invoices  []Invoice               // those that are no drafts
	invoiced  map[*Contract]time.Time // until when
}

// book finalizes the invoices that are due, and returns the book locked. So no change reaches an invoice of the past.
func (s *Sandbox) book() *book {
	b := &s.billing
	b.Lock()
	if b.invoiced == nil {
		b.invoiced = map[*Contract]time.Time{}
	}
	for _, in := range s.drafts() {
		at := in.To
		if at.Before(in.contract.created) {
			at = in.contract.created
		}
		if at = at.Add(s.grace()); !at.After(s.Now()) {
			in.Status, in.Items = "FINALIZED", s.rate(in.contract, in.From, in.To, at)
			b.invoices, b.invoiced[in.contract] = append(b.invoices, in), in.To
		}
	}
	return b
}

// drafts returns an invoice without line items for each period that has begun, and isn't invoiced.
func (s *Sandbox) drafts() (all []Invoice) {
	for i, c := range s.billing.contracts {
		if c.archived {
			continue
		}
		from, invoiced := s.billing.invoiced[c]
		if !invoiced {
			from = c.From
		}
		for ; !from.After(s.Now()) && (c.To.IsZero() || from.Before(c.To)); from = c.end(from) {
			all = append(all, Invoice{
				ID: UUID("invoice", i, from.Unix()), Type: "USAGE", Status: "DRAFT", Customer: c.Customer, Contract: c.id,
				From: from, To: c.end(from), Issued: c.end(from), contract: c, Billable: c.billable(from),
			})
		}
	}
	return all
}

// Closes returns when the invoices of all current periods are finalized. That is now if there are none.
func (s *Sandbox) Closes() time.Time {
	defer s.book().Unlock()
	times := []time.Time{s.Now()}
	for _, in := range s.drafts() {
		times = append(times, in.To.Add(s.grace()))
	}
	return slices.MaxFunc(times, time.Time.Compare)
}
