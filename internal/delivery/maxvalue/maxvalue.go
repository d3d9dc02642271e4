// Package maxvalue keeps an item from a billing provider if its value exceeds its meter's max_value, in the same way for
// all providers. The item is quarantined, and a person who requeues it says that the quantity is real.
//
// Raw usage is checked event by event when it is counted. So weir's own sums, which may well be larger, always pass.
package maxvalue

import (
	"context"
	"fmt"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// The codes of its outcomes.
const (
	Exceeded = "max_value"        // the item is quarantined
	Unread   = "max_value_unread" // the item is tried again
)

// Limits are a lane's, for the items of one database.
type Limits struct {
	DB      machine.DB
	ByMeter map[string]decimal.Decimal // by the provider's name of the meter
}

// Hold returns the outcome of an item that must not be sent with this value, and otherwise nil.
//
// It doesn't matter whether an earlier attempt may have been sent: a relay that has crashed before it could save the
// quarantine leaves such an attempt behind.
func (l Limits) Hold(ctx context.Context, item *machine.Item, meter, value string) *exporter.Outcome {
	limit, limited := l.ByMeter[meter]
	if !limited || isOwn(item) {
		return nil
	}
	if quantity, err := decimal.NewFromString(value); err != nil || quantity.Abs().LessThanOrEqual(limit) {
		return nil // a cancellation has no value
	}
	approved, err := onpurpose.ValueApproved(ctx, l.DB, item.ID)
	if err != nil {
		return &exporter.Outcome{
			Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, Code: Unread, Detail: sanitize.Detail(err.Error()),
		}
	}
	if approved {
		return nil
	}
	detail := fmt.Sprintf("the value %s exceeds the max_value of meter %s, which is %s",
		units.Thousands(value), meter, units.Thousands(limit.String()))
	if !item.FirstAttempt {
		detail += "; if that setting is new, the provider may have taken an earlier attempt"
	}
	return &exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: Exceeded, Detail: sanitize.Detail(detail)}
}

// isOwn reports whether weir has made the item: of a window, to carry usage forward, to refund an event as a person has
// confirmed, or to repair an hour.
func isOwn(item *machine.Item) bool {
	return item.SubjectKind == ledger.Window || item.SubjectKind == ledger.Carry ||
		strings.HasPrefix(item.SubjectKind, "refund_of_") || strings.HasPrefix(item.SubjectRef, "rest-of/weir_")
}
