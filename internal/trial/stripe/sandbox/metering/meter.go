package metering

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Meter is a billing meter, in JSON for the seed endpoint. As at Stripe, only DisplayName, Status and the times can
// change.
type Meter struct {
	ID              string `json:"id,omitempty"`                // Defaults to mtr_<event name>, or mtr_test_<event name>.
	EventName       string `json:"event_name"`                  // Required, at most 100 characters.
	DisplayName     string `json:"display_name,omitempty"`      // Defaults to EventName.
	Formula         string `json:"formula,omitempty"`           // sum, count or last. Defaults to sum.
	CustomerKey     string `json:"customer_key,omitempty"`      // Payload key of the customer. Defaults to stripe_customer_id.
	ValueKey        string `json:"value_key,omitempty"`         // Payload key of the value. Defaults to value.
	Status          string `json:"status,omitempty"`            // active or inactive. Defaults to active.
	EventTimeWindow string `json:"event_time_window,omitempty"` // hour, day or empty: pre-aggregated events, the newest counts.
	Account         string `json:"account,omitempty"`           // Empty: in every account.
	Mode            Mode   `json:"mode,omitempty"`              // Empty: in both modes.

	// Set by the sandbox, by its clock.
	Created       time.Time `json:"-"`
	Updated       time.Time `json:"-"`
	DeactivatedAt time.Time `json:"-"` // zero while active
}

// Scope is an account in one of its modes.
type Scope struct {
	Account string `json:"account"`
	Live    bool   `json:"livemode"`
}

// Compare sorts by account, and test mode before live mode.
func (s Scope) Compare(o Scope) int {
	if byAccount := cmp.Compare(s.Account, o.Account); byAccount != 0 || s.Live == o.Live {
		return byAccount
	}
	if s.Live {
		return 1
	}
	return -1
}

// Prefix returns the prefix of an object's ids. For newer kinds of objects it shows the mode.
func (s Scope) Prefix(object string) string {
	if s.Live {
		return object + "_"
	}
	return object + "_test_"
}

// Mode says in which mode an object exists.
type Mode string

const (
	// AnyMode means both modes.
	AnyMode  Mode = ""
	LiveMode Mode = "live"
	TestMode Mode = "test"
)

// Includes reports whether m includes live mode, or test mode if live is false.
func (m Mode) Includes(live bool) bool { return m == AnyMode || (m == LiveMode) == live }

// Values of Meter.Status, Meter.Formula and Meter.EventTimeWindow, as Stripe spells them.
const (
	StatusActive   = "active"
	StatusInactive = "inactive"

	FormulaSum   = "sum"
	FormulaCount = "count"
	FormulaLast  = "last"

	WindowHour = "hour"
	WindowDay  = "day"
)

// DefaultCustomerKey is the payload key of the customer, unless the meter names another.
const DefaultCustomerKey = "stripe_customer_id"

// Validate returns what is wrong with a meter.
func (m Meter) Validate() error {
	switch {
	case m.EventName == "":
		return fmt.Errorf("need an event name")
	case len(m.EventName) > maxName:
		return fmt.Errorf("event name has %d characters: need at most %d", len(m.EventName), maxName)
	}
	for _, f := range []struct {
		name, got string
		allowed   []string
	}{
		{"formula", m.Formula, []string{FormulaSum, FormulaCount, FormulaLast}},
		{"status", m.Status, []string{StatusActive, StatusInactive}},
		{"event time window", m.EventTimeWindow, []string{WindowHour, WindowDay}},
		{"mode", string(m.Mode), []string{string(LiveMode), string(TestMode)}},
	} {
		if f.got != "" && !slices.Contains(f.allowed, f.got) {
			return fmt.Errorf("%s %q: need one of %s", f.name, f.got, strings.Join(f.allowed, ", "))
		}
	}
	return nil
}

func (m Meter) withDefaults(s Scope) Meter {
	m.ID = cmp.Or(m.ID, s.Prefix("mtr")+m.EventName)
	m.DisplayName = cmp.Or(m.DisplayName, m.EventName)
	m.Formula = cmp.Or(m.Formula, FormulaSum)
	m.CustomerKey = cmp.Or(m.CustomerKey, DefaultCustomerKey)
	m.ValueKey = cmp.Or(m.ValueKey, "value")
	m.Status = cmp.Or(m.Status, StatusActive)
	return m
}

// Customer is a customer that events may be billed to.
type Customer struct {
	ID      string `json:"id"`
	Name    string `json:"name,omitempty"`
	Email   string `json:"email,omitempty"`
	Account string `json:"account,omitempty"` // Empty: in every account.
	Mode    Mode   `json:"mode,omitempty"`    // Empty: in both modes.

	Deleted bool `json:"deleted,omitempty"` // Its events are refused like those of an unknown customer.
	// TestClock keeps its subscriptions and invoices out of lists that don't ask for them. Its time is the sandbox's.
	TestClock string `json:"test_clock,omitempty"`

	Created time.Time `json:"-"` // set by the sandbox, by its clock
}

// Seed is a set of meters and customers to create.
type Seed struct {
	Meters    []Meter    `json:"meters"`
	Customers []Customer `json:"customers"`
}
