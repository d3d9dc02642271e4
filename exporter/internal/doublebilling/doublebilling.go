// Package doublebilling holds back usage that would be billed twice, because two of the customer's subscriptions, prices
// or contracts cover its meter. All providers share this rule. Package periods finds the customers that are affected.
package doublebilling

import (
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// Test reports whether a customer's usage of a meter at some time would be billed twice. A nil Test means never.
type Test = func(customer, meter string, at time.Time) bool

// Usage is what an item reports.
type Usage struct {
	Customer, Meter string
	Value           string // a decimal
	At              time.Time
}

// Hold returns an outcome that keeps an item back if its usage would be billed twice, and otherwise nil. Negative
// usage is never held back.
//
// An item is held back even if it may have been sent before, as after a timeout, a crash or a failover. If that attempt
// didn't arrive, both subscriptions would bill the resend.
func Hold(twice Test, u Usage) *exporter.Outcome {
	if twice == nil || strings.HasPrefix(u.Value, "-") || !twice(u.Customer, u.Meter, u.At) {
		return nil
	}
	return &exporter.Outcome{
		Kind:   exporter.Retry,
		Health: exporter.NotCalled,
		Cost:   machine.Unsent,
		After:  machine.Indefinitely,
		Wait:   machine.Wait{Reason: onpurpose.TwoSubscriptions, Key: onpurpose.HoldKey(u.Customer, u.Meter)},
		Code:   onpurpose.TwoSubscriptions,
		Detail: sanitize.Detail("two subscriptions or prices of " + u.Customer + " would both bill this usage. " +
			"It is sent once one of the two has ended, and no draft invoice of either can take it"),
	}
}
