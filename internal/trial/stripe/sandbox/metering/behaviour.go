package metering

import (
	"cmp"
	"fmt"
)

// Behaviour has a switch for everything about which Stripe's documentation is silent or contradicts itself. The phases
// are for single events; the stream validates everything later.
type Behaviour struct {
	UnknownCustomer  Phase `json:"unknown_customer,omitempty"`  // Defaults to Async.
	ArchivedMeter    Phase `json:"archived_meter,omitempty"`    // Defaults to Sync.
	UnknownMeter     Phase `json:"unknown_meter,omitempty"`     // Defaults to Sync.
	InvalidValue     Phase `json:"invalid_value,omitempty"`     // Defaults to Sync.
	MissingKeys      Phase `json:"missing_keys,omitempty"`      // Customer or value key absent. Defaults to Sync.
	TimestampTooOld  Phase `json:"timestamp_too_old,omitempty"` // Defaults to Sync.
	TimestampTooNew  Phase `json:"timestamp_too_new,omitempty"` // Defaults to Sync.
	MaxDigits        int   `json:"max_digits,omitempty"`        // Significant digits in a value. Defaults to 15; negative: no limit.
	WholeNumbersOnly bool  `json:"whole_numbers_only,omitempty"`

	// MaxCombinations is how many combinations of dimensions a customer may have on a meter. Events with further ones
	// are accepted, and refused later. Defaults to 100; negative: no limit.
	MaxCombinations int `json:"max_combinations,omitempty"`

	// ReportsNameRequests makes error reports name the Idempotency-Key of the stream's request, not the event.
	ReportsNameRequests bool `json:"reports_name_requests,omitempty"`

	// FloatSums adds values as doubles, in the order of their arrival. Stripe uses doubles, in an unknown order.
	FloatSums bool `json:"float_sums,omitempty"`

	// ReuseCancelled lets the identifier of a cancelled event be used again inside the uniqueness window.
	ReuseCancelled bool `json:"reuse_cancelled,omitempty"`

	// StreamDuplicates defaults to DropSilently.
	StreamDuplicates StreamDuplicates `json:"stream_duplicates,omitempty"`

	// SeparateRoutes makes single calls and the stream each remember only their own identifiers. So an event that is
	// repeated on the other route is billed twice. A cancellation finds the newest event of either route.
	SeparateRoutes bool `json:"separate_routes,omitempty"`

	// StreamRejectsBatch refuses a whole batch if one event is malformed, instead of only that event, later.
	StreamRejectsBatch bool `json:"stream_rejects_batch,omitempty"`

	// StreamIdempotency makes the stream respect Idempotency-Key.
	StreamIdempotency bool `json:"stream_idempotency,omitempty"`

	// StreamLiveOnly refuses stream sessions in test mode.
	StreamLiveOnly bool `json:"stream_live_only,omitempty"`
}

// Phase is when Stripe reports a problem with an event.
type Phase string

const (
	// Sync refuses the request with a 400.
	Sync Phase = "sync"
	// Async returns 200, and counts the event in a later error report, which may name it as a sample.
	Async Phase = "async"
)

// StreamDuplicates is what happens to an event of the stream whose identifier is taken.
type StreamDuplicates string

const (
	// DropSilently drops the second event.
	DropSilently StreamDuplicates = "drop"
	// ReportDuplicates drops the second event, and adds it to an error report.
	ReportDuplicates StreamDuplicates = "report"
	// BillDuplicates bills both, the worst case for a client.
	BillDuplicates StreamDuplicates = "bill"
)

// WithDefaults returns b with defaults for what isn't set.
func (b Behaviour) WithDefaults() Behaviour {
	b.UnknownCustomer = cmp.Or(b.UnknownCustomer, Async)
	for _, p := range []*Phase{&b.ArchivedMeter, &b.UnknownMeter, &b.InvalidValue, &b.MissingKeys, &b.TimestampTooOld, &b.TimestampTooNew} {
		*p = cmp.Or(*p, Sync)
	}
	b.MaxCombinations = cmp.Or(b.MaxCombinations, 100)
	b.MaxDigits = cmp.Or(b.MaxDigits, 15)
	b.StreamDuplicates = cmp.Or(b.StreamDuplicates, DropSilently)
	return b
}

// Validate returns what is wrong with the switches.
func (b Behaviour) Validate() error {
	for _, p := range []Phase{b.UnknownCustomer, b.ArchivedMeter, b.UnknownMeter, b.InvalidValue, b.MissingKeys, b.TimestampTooOld, b.TimestampTooNew} {
		if p != "" && p != Sync && p != Async {
			return fmt.Errorf("behaviour: phase %q: need %q or %q", p, Sync, Async)
		}
	}
	switch b.StreamDuplicates {
	case "", DropSilently, ReportDuplicates, BillDuplicates:
		return nil
	}
	return fmt.Errorf("behaviour: stream duplicates %q: need %q, %q or %q", b.StreamDuplicates, DropSilently, ReportDuplicates, BillDuplicates)
}

// phase returns when a problem with a single event is reported.
func (b Behaviour) phase(code string) Phase {
	switch code {
	case CodeCustomerNotFound:
		return b.UnknownCustomer
	case CodeArchivedMeter:
		return b.ArchivedMeter
	case CodeNoMeter:
		return b.UnknownMeter
	case CodeInvalidValue, CodeTooManyDigits:
		return b.InvalidValue
	case CodeNoCustomer, CodeNoValue:
		return b.MissingKeys
	case CodeTooOld:
		return b.TimestampTooOld
	case CodeTooNew:
		return b.TimestampTooNew
	}
	return Sync
}
