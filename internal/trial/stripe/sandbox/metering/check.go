package metering

import (
	"fmt"
	"time"
)

// check returns an event with its meter and customer, and with everything that Stripe would find wrong with it.
func (w *World) check(in *Incoming, now time.Time) checked {
	c := checked{Incoming: in}
	fault := func(code, param, format string, args ...any) {
		c.problems = append(c.problems, Problem{code, fmt.Sprintf(format, args...), param})
	}
	if !in.Stamped {
		in.Timestamp = now.Unix()
	}
	if oldest := now.Add(-pastWindow).Unix(); in.Timestamp < oldest {
		fault(CodeTooOld, "timestamp", "The event timestamp cannot be more than 35 days in past. Expected a timestamp greater than or equal to %d.", oldest)
	}
	if newest := now.Add(futureWindow).Unix(); in.Timestamp > newest {
		fault(CodeTooNew, "timestamp", "The event timestamp cannot be more than 5 minutes in the future. Expected a timestamp less than or equal to %d.", newest)
	}
	var exists bool
	c.meter, exists = w.meterOf(in.EventName)
	switch {
	case !exists:
		fault(CodeNoMeter, "event_name", "No active meter found for event name %q", in.EventName)
	case c.meter.Status == StatusInactive:
		fault(CodeArchivedMeter, "event_name", "No active meter found for event name %q", in.EventName)
	}
	var ok bool
	if c.customer, ok = in.get(c.meter.CustomerKey); !ok || c.customer == "" {
		fault(CodeNoCustomer, "payload", "The event payload must contain a customer under the key %q.", c.meter.CustomerKey)
	} else if !w.knows(c.customer) || w.customers[c.customer].Deleted {
		fault(CodeCustomerNotFound, "payload", "No such customer: '%s'", c.customer)
	}
	if c.value, ok = in.get(c.meter.ValueKey); !ok && c.meter.Formula != FormulaCount {
		fault(CodeNoValue, "payload", "The event payload must contain a value under the key %q.", c.meter.ValueKey)
	} else if ok {
		w.checkValue(c.value, fault)
	}
	return c
}

const (
	pastWindow   = 35 * 24 * time.Hour
	futureWindow = 5 * time.Minute
)

// checked is an event with its meter, customer, value and problems.
type checked struct {
	*Incoming
	meter    *Meter // a stray if there is none
	customer string
	value    string
	problems []Problem // in the order in which Stripe would find them; none if it is billable
}

func (w *World) checkValue(value string, fault func(code, param, format string, args ...any)) {
	digits, whole, ok := scanNumber(value)
	limit := w.Behaviour.MaxDigits
	switch {
	case !ok:
		fault(CodeInvalidValue, "payload", "The value in the event payload must be a number. Received %q.", value)
	case !whole && w.Behaviour.WholeNumbersOnly:
		fault(CodeInvalidValue, "payload", "The value in the event payload must be a whole number. Received %q.", value)
	case limit > 0 && digits > limit:
		fault(CodeTooManyDigits, "payload", "The value in the event payload can have at most %d digits. Received %s.", limit, value)
	}
}

// scanNumber reads -?digits[.digits], and counts the digits after leading zeros. It refuses exponents, since Stripe
// doesn't document whether it takes them.
func scanNumber(s string) (significant int, whole, ok bool) {
	if s != "" && s[0] == '-' {
		s = s[1:]
	}
	whole = true
	digits := 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c >= '0' && c <= '9':
			digits++
			if c != '0' || significant > 0 {
				significant++
			}
		case c == '.' && whole && digits > 0 && i < len(s)-1:
			whole = false
		default:
			return 0, false, false
		}
	}
	return significant, whole, digits > 0
}

// CustomerOf returns the customer of an event, by its meter's key. If there is no such meter, or w is nil, it uses the
// default key.
func (w *World) CustomerOf(in *Incoming) string {
	key := DefaultCustomerKey
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if m := w.byName[in.EventName]; m != nil {
			key = m.CustomerKey
		}
	}
	customer, _ := in.get(key)
	return customer
}
