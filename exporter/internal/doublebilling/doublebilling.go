// Package doublebilling keeps back the usage that two subscriptions, prices or contracts would each bill, in the same way for
// all providers. Package periods finds out whose usage that is.
package doublebilling

import (
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// Test reports whether a customer's usage of a meter at some time would be billed twice. With nil, none would.
type Test = func(customer, meter string, at time.Time) bool

// Usage is what an item reports.
type Usage struct {
	Customer, Meter string
	Value           string // a decimal
	At              time.Time
}

// Hold returns an outcome that keeps an item back if its usage would be billed twice, and otherwise nil. A credit is sent.
//
// An item that may have been sent before is kept back too, as after a timeout, a crash or a failover. If the provider
// lacks the item, a repeat would be billed twice.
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
		Detail: sanitize.Detail("two subscriptions or prices of " + u.Customer + " would each bill it; it is sent once one " +
			"is gone, and no draft invoice of theirs can take it"),
	}
}
