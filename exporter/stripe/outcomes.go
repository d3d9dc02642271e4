package stripe

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// These are the outcomes of items that weir doesn't send to Stripe now, or whose earlier attempt may have arrived.

// postpone returns the outcome of an item that wasn't sent, and is tried again later without using up an attempt.
func postpone(code, detail string, after time.Duration) *exporter.Outcome {
	return &exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, After: machine.Jitter(after),
		Code: code, Detail: sanitize.Detail(detail),
	}
}

// waitFor is postpone for an item that waits on purpose, for one of the reasons in package onpurpose.
func waitFor(reason, detail string, after time.Duration) *exporter.Outcome {
	held := postpone(reason, detail, after)
	held.Wait.Reason = reason
	return held
}

// pauseLane returns an outcome that pauses the lane until an operator has fixed the problem. The item isn't at fault,
// so it is retried then.
func pauseLane(p *payload.Problem) *exporter.Outcome {
	return &exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Unsent, Code: p.Code, Detail: sanitize.Detail(p.Detail),
	}
}

// quarantine quarantines an item without sending it.
func quarantine(p *payload.Problem) *exporter.Outcome {
	return &exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: p.Code, Detail: sanitize.Detail(p.Detail)}
}

// guardEarlier makes a refused item uncertain if Stripe may have taken an earlier attempt. Quarantined and rejected both
// mean that the item isn't billed, so an operator might send it again days later, and bill it twice. An item above
// max_value stays quarantined, since an operator approves its value by requeueing it.
func guardEarlier(item *machine.Item, o exporter.Outcome) exporter.Outcome {
	if item.FirstAttempt || o.Code == maxvalue.Exceeded || o.Kind != exporter.Quarantined && o.Kind != exporter.Rejected {
		return o
	}
	o.Kind = exporter.Uncertain
	o.Detail = sanitize.Answer("Stripe may have taken an earlier attempt, and this one failed: " + o.Detail)
	return o
}

// checkTimestamp returns the outcome for usage dated t if that is too old or too new to send, and otherwise nil. If now
// is zero, it returns nil, and leaves the check to Stripe.
func checkTimestamp(t, now time.Time) *exporter.Outcome {
	if now.IsZero() {
		return nil
	}
	if p := payload.Window(t, now); p != nil {
		return quarantine(p)
	}
	early := t.Sub(now) - payload.Ahead
	if early <= 0 {
		return nil
	}
	held := waitFor(onpurpose.DatedAhead, "the usage is dated "+units.Time(t)+", which is in the future: "+
		"it is sent when its time comes", 0)
	held.After = early + time.Second // without jitter
	return held
}

// codes are the codes of outcomes that no rule in classify.go names: problems that weir finds before it sends an item,
// and those of Stripe's own codes that help an operator.
var codes = []string{
	// Quarantined, or the lane pauses, before sending.
	"account_mismatch", "adjustment_window", "attribution_unresolved", "dimension_limit", "dimensions_invalid", "feature_buffered", "feature_unmapped",
	"invalid_value", "livemode_mismatch", "mapping_changed", "meter_counts", "meter_formula", "meter_inactive", "meter_keys",
	"meter_preaggregated", "meter_unknown",
	"mode_mismatch", "no_account", "no_customer", "no_meter", "no_received_at", "no_timestamp", "no_value", "original_ineligible",
	"payload_invalid", "period_buffered", "timestamp_window", maxvalue.Exceeded,
	// Waiting, or not sent again.
	"combinations_unread", "meters_unread", "original_unread", "paced", "past_horizon", "order_unread", codeUnverified, maxvalue.Unread,
	onpurpose.OriginalOpen, onpurpose.OriginalUncertain, onpurpose.EarlierLevel, onpurpose.DatedAhead, onpurpose.TwoSubscriptions,
	// Stripe's own.
	"account_invalid", "api_key_expired", "idempotency_key_in_use", "lock_timeout", "parameter_invalid_empty", "parameter_missing",
	"parameter_unknown", "rate_limit", "resource_missing", "secret_key_required",
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	all := slices.Clone(codes)
	for i := range rules {
		if rules[i].code != "" {
			all = append(all, rules[i].code)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
