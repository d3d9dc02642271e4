package event

import (
	"cmp"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Event is one event of usage.
type Event struct {
	ID       string `json:"id"`                 // its event_id or subject_ref
	Database string `json:"database,omitempty"` // "" if there is no list
	Source   string `json:"source,omitempty"`   // of raw usage
	// Item and Identifier are those of an outbox row, or of the item that has replaced it.
	Item       int64  `json:"item,omitempty"`
	Identifier string `json:"identifier,omitempty"`

	Tenant     string          `json:"tenant"`
	Customer   string          `json:"customer"` // "" if nobody is known to pay
	Meter      string          `json:"meter"`
	At         time.Time       `json:"at"`
	Quantity   decimal.Decimal `json:"quantity"` // 1 or -1 for a meter that counts its rows
	Dimensions string          `json:"dimensions"`

	Standing Standing `json:"standing"`
	Invoice  string   `json:"invoice,omitempty"` // for Invoiced and Late
	Summary  string   `json:"summary"`           // Standing in sentences
	Notes    []string `json:"notes,omitempty"`

	// Corrected is what the application's own corrections have taken back, and Refunded what a refund has.
	Corrected  decimal.Decimal `json:"corrected"`
	Refunded   decimal.Decimal `json:"refunded"`
	RefundedAt time.Time       `json:"refunded_at,omitzero"`
	// NoRefund says why weir can't refund the event, and what to do instead. It is "" if it can, or has done so.
	NoRefund string `json:"no_refund,omitempty"`

	db       *admin.Database
	record   *machine.Record // nil for raw usage
	account  explain.Account
	reached  *time.Time // the provider can't have got it earlier; nil if it wasn't sent
	isSum    bool       // its meter at the provider is known to add up values
	stays    bool       // no later invoice can take a refund
	mayStay  bool       // weir has signs of that
	end      time.Time  // of its billing period
	warnings []string   // about a refund
}

// Standing says whether an event is on an invoice.
type Standing string

// The standings.
const (
	Invoiced Standing = "invoiced" // on a final invoice
	Late     Standing = "late"     // of a final invoice's period, but it came after that invoice
	Closing  Standing = "closing"  // its invoice should be final, but weir hasn't read it
	Open     Standing = "open"     // its invoice is still to come
	Waiting  Standing = "waiting"  // it isn't sent yet
	Unbilled Standing = "unbilled" // no invoice awaits it
)

// Left returns what a refund would give back.
func (e *Event) Left() decimal.Decimal { return e.Quantity.Sub(e.Corrected).Sub(e.Refunded) }

// IsRefunded reports whether a refund, or the application itself, has taken the event back.
func (e *Event) IsRefunded() bool {
	return !e.RefundedAt.IsZero() || e.Corrected.IsPositive() && !e.Left().IsPositive()
}

// Refundable reports whether nothing is known to stand against a refund.
func (e *Event) Refundable() bool { return e.NoRefund == "" && !e.IsRefunded() }

// Amount writes a quantity of the event's meter, as in "1,250 tokens".
func (e *Event) Amount(quantity decimal.Decimal) string {
	return explain.Number(quantity) + " " + e.Meter
}

// Who returns the customer, or else the tenant.
func (e *Event) Who() string { return cmp.Or(e.Customer, e.Tenant) }

// Story says where the event is billed, and what has been taken back of it.
func (e *Event) Story() []string {
	said := []string{e.Summary}
	if e.Corrected.IsPositive() {
		said = append(said, "The application has taken back "+e.Amount(e.Corrected)+".")
	}
	if !e.RefundedAt.IsZero() {
		said = append(said, "A refund of "+e.Amount(e.Refunded)+" was recorded at "+units.Time(e.RefundedAt)+".")
	}
	return append(said, e.Notes...)
}

// Plain returns sentences of this package as one line for a terminal. Pages show what stands in backquotes as code.
func Plain(sentences ...string) string {
	return sanitize.Line(strings.ReplaceAll(strings.Join(sentences, " "), "`", ""))
}

// Args returns the flags of weir usage correct that select this event alone.
func (e *Event) Args() problem.Args {
	if e.record != nil {
		return problem.Args{"event": e.Identifier}
	}
	return problem.Args{"event": e.ID, "source": e.Source}
}

// Command returns the command that previews the event's refund.
func (e *Event) Command() string {
	args := e.Args()
	command := "weir usage correct --event " + sanitize.Argument(args["event"])
	if source, isRaw := args["source"]; isRaw {
		command += " --source " + sanitize.Argument(source)
	}
	if len(e.db.All) > 1 {
		command += " --database " + e.Database
	}
	return command
}

// refuse notes why the event can't be refunded, unless another reason is noted already.
func (e *Event) refuse(why string) { e.NoRefund = cmp.Or(e.NoRefund, why) }

// stand sets the standing, unless it is decided already.
func (e *Event) stand(s Standing, summary string) {
	if e.Standing == "" {
		e.Standing = s
		e.Summary = summary
	}
}
