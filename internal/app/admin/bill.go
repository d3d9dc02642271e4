package admin

import (
	"cmp"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/machine"
)

// doubt is why the provider may have billed an item that isn't accepted.
type doubt struct {
	why     string    // a clause
	since   time.Time // when the provider can first have got it
	guarded bool      // a relay counts the item's horizon from then, so it doesn't repeat the item too late
}

// doubtOf decides whether an item that isn't accepted may have been billed, and returns nil if it can't have been. Every
// action and all advice go by it. Attempts doesn't tell: an outage and a recovery take attempts back.
func doubtOf(r *machine.Record) *doubt {
	const arrived = "an earlier attempt may have arrived"
	d := &doubt{why: arrived, since: deref(cmp.Or(r.FirstAttemptAt, r.UnseenAttemptAt, &r.InsertedAt)), guarded: reasons[r.Code()].Mend != mendDoubt}
	switch {
	case r.RejectedOnWord:
		d.why = arrived + " (somebody marked the item as rejected, without evidence from the destination)"
	case r.State == machine.Accepted, r.State == machine.Confirmed, r.State == machine.Rejected:
		return nil
	case r.Code() == maybeSentBefore:
		d.why = "its row may have been sent before, as another item"
		d.guarded = false
	case r.Code() == repeated:
		d.why = "the same event was sent before, as an earlier item"
		d.guarded = false
	case r.UnseenAttemptAt != nil:
		d.why = arrived + " from another copy of this database"
	case r.State != machine.Uncertain && r.FirstAttemptAt == nil && d.guarded:
		return nil
	}
	return d
}

// MayBeBilled reports whether the provider may have billed an item that isn't accepted.
func MayBeBilled(r *machine.Record) bool { return doubtOf(r) != nil }

// Move is the items of one lane and meter that would go from one state to another.
type Move struct {
	Lane  string          `json:"lane"`
	From  machine.State   `json:"from"`
	To    machine.State   `json:"to"`
	Meter string          `json:"meter"`
	Items int             `json:"items"`
	Value decimal.Decimal `json:"value"`
	// Unread are the items whose value can't be read, and is missing from Value.
	Unread int `json:"unread,omitempty"`
}

// Figure returns the value for a table.
func (m Move) Figure() any { return figure(m.Value, m.Unread) }

// Bill is the usage of one customer on one meter that an action concerns.
type Bill struct {
	Customer string          `json:"customer"`
	Tenant   string          `json:"tenant"`
	Meter    string          `json:"meter"`
	Items    int             `json:"items"`
	Value    decimal.Decimal `json:"value"`
	First    time.Time       `json:"first,omitzero"`
	Last     time.Time       `json:"last,omitzero"`
	Unread   int             `json:"unread,omitempty"` // as in Move
}

// Figure returns the value for a table.
func (b Bill) Figure() any { return figure(b.Value, b.Unread) }

// figure returns a sum, or words if it lacks the values of some items.
func figure(sum decimal.Decimal, unread int) any {
	if unread == 0 {
		return sum
	}
	q := unbilled.QuantityOf(sum.String())
	q.Unknown = true
	return q.String()
}

// Usage is what a payload bills. What it lacks, or what can't be read, is zero.
type Usage struct {
	Customer string
	Meter    string // or feature
	Value    decimal.Decimal
	Valued   bool // it has a Value, which may be 0
	At       time.Time
}

// UsageOf reads an item's usage.
func UsageOf(r *machine.Record) (u Usage) {
	f, p := payload.Parse(r.Payload)
	if p != nil {
		return u
	}
	u.Customer, _ = f.Text("customer")
	if u.Meter, p = f.Text("meter"); p != nil {
		u.Meter, _ = f.Text("feature")
	}
	if value, p := f.Value(); p == nil {
		u.Value, u.Valued = payload.ParseDecimal(value)
	}
	if seconds, p := f.Time("timestamp"); p == nil {
		if at := time.Unix(seconds, 0).UTC(); at.Year() > 0 && at.Year() < 9999 { // JSON has no others
			u.At = at
		}
	}
	return u
}

// earlier returns the earlier of the times that aren't zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
