package environment

import (
	"context"
	"maps"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// Event is usage as Metronome takes it. Properties are strings, so that no digit is lost.
type Event struct {
	TransactionID string            `json:"transaction_id"`
	CustomerID    string            `json:"customer_id"`
	EventType     string            `json:"event_type"`
	Timestamp     time.Time         `json:"timestamp"`
	Properties    map[string]string `json:"properties"`
}

// Metronome takes usage from 34 days ago to 24 hours ahead. An hour of each is left for clocks that differ.
const (
	past  = 34*24*time.Hour - time.Hour
	ahead = 24*time.Hour - time.Hour
)

// read returns an item's event, or why the item can't be sent as it is.
func (e *Environment) read(item *machine.Item) (Event, *payload.Problem) {
	f, p := payload.Parse(item.Payload)
	if p != nil {
		return Event{}, p
	}
	if p := e.admit(item, f); p != nil {
		return Event{}, p
	}
	meter, p := f.Text("meter")
	if p != nil {
		return Event{}, p
	}
	u, p := f.Usage()
	if p != nil {
		return Event{}, p
	}
	if _, taken := u.Dimensions["value"]; taken {
		return Event{}, payload.Problemf("dimensions_invalid",
			"a dimension is named value, but weir sends the quantity in the property of that name: rename the dimension")
	}
	properties := map[string]string{"value": u.Value}
	maps.Copy(properties, u.Dimensions)
	return Event{item.Identifier(), u.Customer, meter, time.Unix(u.Timestamp, 0).UTC(), properties}, nil
}

// Prepare returns an item's event, or why it can't be sent now. windows keeps the verdicts on event types during a call.
func (e *Environment) Prepare(ctx context.Context, item *machine.Item, windows map[string]*payload.Problem) (Event, *payload.Problem) {
	v, p := e.read(item)
	if p != nil {
		return v, p
	}
	if age := item.ClaimedAt.Sub(v.Timestamp); age > past || age < -ahead {
		return v, payload.Problemf("timestamp_window",
			"the usage is dated %s, but Metronome only accepts usage that is less than 34 days old, and less than a day ahead",
			units.Time(v.Timestamp))
	}
	if item.SubjectKind != windowKind {
		return v, nil
	}
	if _, asked := windows[v.EventType]; !asked {
		windows[v.EventType] = e.catalog.admit(ctx, v.EventType)
	}
	return v, windows[v.EventType]
}

// windowKind is the subject_kind of the items of raw usage.
const windowKind = "window"

// admit refuses items that aren't meant for this lane, and those that ask for something that only Stripe lanes do.
func (e *Environment) admit(item *machine.Item, f payload.Fields) *payload.Problem {
	if p := f.Verdict(); p != nil {
		return p
	}
	switch {
	case item.Mode != e.mode:
		return payload.Problemf("mode_mismatch", "the item is for mode %q, the lane is for %q", item.Mode, e.mode)
	case item.Account != "":
		return payload.Problemf("account_mismatch",
			"the item names the account %s, but this lane can only send to its token's account: replace the item with one "+
				"that names no account", item.Account)
	case item.SubjectKind == payload.Adjustment || f.Get("cancel") != nil:
		return payload.Problemf("cancel_unsupported", "Metronome can't cancel an event: abandon the item, and enqueue a negative value unless the bill is corrected already")
	case f.Get("original") != nil && f.Get("original_state") == nil:
		return payload.Problemf("original_unchecked",
			"this lane can't check whether the event that this item corrects was billed: if it was, "+
				"replace the item with one whose original_state is billed")
	case f.Get("meter") == nil:
		return payload.Problemf("no_meter",
			"meter is missing: set it to Metronome's event type, since this lane doesn't map features to meters")
	case f.Get("customer") == nil:
		return payload.Problemf("no_customer", "customer is missing: need the id of Metronome's customer, or an ingest alias")
	}
	return nil
}
