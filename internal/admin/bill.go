package admin

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/machine"
)

// Move is the items of one lane and meter that would go from one state to another.
type Move struct {
	Lane  string          `json:"lane"`
	From  machine.State   `json:"from"`
	To    machine.State   `json:"to"`
	Meter string          `json:"meter"`
	Items int             `json:"items"`
	Value decimal.Decimal `json:"value"`
}

// Bill is the usage of one customer on one meter that an action concerns.
type Bill struct {
	Customer string          `json:"customer"`
	Tenant   string          `json:"tenant"`
	Meter    string          `json:"meter"`
	Items    int             `json:"items"`
	Value    decimal.Decimal `json:"value"`
	First    time.Time       `json:"first,omitzero"`
	Last     time.Time       `json:"last,omitzero"`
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
