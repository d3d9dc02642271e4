package stripe

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// These are the outcomes of items that weir doesn't send to Stripe now, or whose earlier attempt may have arrived.

// postpone retries an item that wasn't sent.
func postpone(code, detail string, after time.Duration) *exporter.Outcome {
	return &exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, After: machine.Jitter(after),
		Code: code, Detail: sanitize.Detail(detail),
	}
}

// waitFor retries an item that waits on purpose, for one of the reasons in package onpurpose.
func waitFor(reason, detail string, after time.Duration) *exporter.Outcome {
	held := postpone(reason, detail, after)
	held.Wait.Reason = reason
	return held
}

// pauseLane retries an item once a person has fixed the lane: the item is not at fault.
func pauseLane(p *payload.Problem) *exporter.Outcome {
	return &exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Unsent, Code: p.Code, Detail: sanitize.Detail(p.Detail),
	}
}

// quarantine quarantines an item without sending it.
func quarantine(p *payload.Problem) *exporter.Outcome {
	return &exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: p.Code, Detail: sanitize.Detail(p.Detail)}
}

// guardEarlier makes a refusal uncertain if Stripe may have taken an earlier attempt: quarantined and rejected both
// mean that the item isn't billed, and a person who requeues it days later would bill it twice. An item above max_value
// stays quarantined, since only its requeue lets it pass.
func guardEarlier(item *machine.Item, o exporter.Outcome) exporter.Outcome {
	if item.FirstAttempt || o.Code == maxvalue.Exceeded || o.Kind != exporter.Quarantined && o.Kind != exporter.Rejected {
		return o
	}
	o.Kind = exporter.Uncertain
	o.Detail = sanitize.Answer("Stripe may have taken an earlier attempt; this one: " + o.Detail)
	return o
}

// checkTimestamp returns nil if Stripe takes usage of the time t now, else the outcome. If now isn't known, Stripe
// decides.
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
	held := waitFor(onpurpose.DatedAhead, "the usage of "+t.UTC().Format(time.RFC3339)+" is in the future: it is sent when its time comes", 0)
	held.After = early + time.Second // without jitter
	return held
}

// codes are the codes of outcomes that no rule names: problems that weir finds before it sends an item, and those of
// Stripe's own codes that help a person.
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
