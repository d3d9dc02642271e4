package payload

import (
	"cmp"
	"slices"
	"time"
)

// Reader turns items into events for Stripe, by one configuration.
type Reader struct {
	// Mode is the key's.
	Mode Mode
	// Account is the only account that items may name. "" means that they may name none.
	Account string
	// Connect means that items must name Account, since the key is a platform's.
	Connect bool
	// Meters holds the meters, by event_name, that need other payload keys than Stripe's defaults.
	Meters map[string]MeterConfig
	// Mapping turns features into meters.
	Mapping Mapping
}

// Item is the part of an outbox item that a Reader needs.
type Item struct {
	Kind           string // subject_kind
	Mode           string
	Account        string // "" if it names none
	MappingVersion string // under which it was staged
	Payload        []byte
	// Feature replaces the mapping for this item, unless it is nil: it is the rule of an earlier attempt.
	Feature *Feature
}

// Read returns the item's event, or why it can't be sent.
//
// THE ORDER MATTERS to a person who reads the reason: first the producer's own verdict, then where the item belongs,
// then its content.
func (r *Reader) Read(item Item) (*Event, *Problem) {
	f, p := Parse(item.Payload)
	if p != nil {
		return nil, p
	}
	if p := f.Verdict(); p != nil {
		return nil, p
	}
	to, p := r.route(f, item.MappingVersion, item.Feature)
	if p == nil {
		p = r.address(item, to.feature)
	}
	if p != nil {
		return nil, p
	}
	word, _ := f.Word("original_state")
	e := &Event{Meter: to.meter, Keys: to.keys, OriginalBilled: word == Billed, Window: item.Kind == windowKind}
	if item.Kind == Adjustment {
		e.Cancel, p = f.Cancel()
	} else if p = f.Misplaced(item.Kind); p == nil {
		p = e.readUsage(f, to.feature)
	}
	if p != nil {
		return nil, p
	}
	return e, nil
}

// readUsage reads the usage, and checks it by the feature's rules, if there is a feature.
func (e *Event) readUsage(f Fields, feature *Feature) (p *Problem) {
	if e.Usage, p = f.Usage(); p == nil {
		p = e.fits()
	}
	if p == nil && feature != nil {
		p = feature.admits(e, f)
	}
	return p
}

// address refuses items that are meant for another mode or account than the key's.
func (r *Reader) address(item Item, f *Feature) *Problem {
	if f == nil {
		f = &Feature{}
	}
	own := r.Account
	switch {
	case item.Mode != string(r.Mode):
		return Problemf("mode_mismatch", "the item is for mode %q, but the lane's API key is for %q", item.Mode, r.Mode)
	case f.Mode != "" && f.Mode != r.Mode:
		return Problemf("mode_mismatch", "the feature is reported in mode %q only, but the lane's API key is for %q",
			f.Mode, r.Mode)
	case item.Account == "" && f.Account != "":
		return Problemf("no_account", "the item has no destination_account, but its feature needs %s", f.Account)
	case item.Account == "" && r.Connect:
		return Problemf("no_account", "the item has no destination_account, but the lane sends to the connected account %s", own)
	case item.Account != "" && own == "":
		return Problemf("no_account", "the item is for the account %s, but the lane names no account: "+
			"set the lane's account, then requeue", item.Account)
	case item.Account != "" && item.Account != own:
		return Problemf("account_mismatch", "the item is for the account %s, but the lane sends to %s", item.Account, own)
	case f.Account != "" && f.Account != own:
		return Problemf("account_mismatch", "the feature is reported to the account %s, but the lane sends to %s",
			f.Account, cmp.Or(own, "its API key's account"))
	}
	return nil
}

// route is the meter of an item, and how the item names it.
type route struct {
	meter   string
	keys    MeterConfig
	feature *Feature // nil if the payload names the meter itself
}

// route finds the meter for a payload with the mapping version. earlier is Item.Feature.
func (r *Reader) route(f Fields, version string, earlier *Feature) (route, *Problem) {
	if f.Get("meter") != nil || f.Get("feature") == nil {
		meter, p := f.Text("meter")
		return route{meter: meter, keys: r.Meters[meter].WithDefaults()}, p
	}
	name, p := f.Text("feature")
	if p != nil {
		return route{}, p
	}
	if earlier != nil {
		return route{meter: earlier.Meter, keys: earlier.Keys(r.Meters), feature: earlier}, nil
	}
	m := &r.Mapping
	feature, ok := m.Features[name]
	switch {
	case !ok:
		return route{}, Problemf("feature_unmapped",
			"the mapping has no feature %q, and the payload names no meter: add the feature to the lane's mapping, then requeue",
			name)
	case version != m.Version && !slices.Contains(m.AcceptedVersions, version):
		return route{}, Problemf("mapping_changed",
			"the item has mapping version %q, but the lane has %q: if the lane may send the item, "+
				"add the item's version to accepted_versions, then requeue", version, m.Version)
	case feature.Buffered:
		return route{}, Problemf("feature_buffered", "the mapping marks the feature %q as buffered, "+
			"so another job of yours reports its usage, and weir doesn't", name)
	}
	return route{feature.Meter, feature.Keys(r.Meters), &feature}, nil
}

// Billed is the original_state of an original that was billed. Any other value means that it wasn't.
const Billed = "billed"

// Verdict returns why the producer itself rules out the item: it doesn't know the customer, or the original was never
// billed.
func (f Fields) Verdict() *Problem {
	if word, _ := f.Word("attribution"); word == "unresolved" {
		return Problemf("attribution_unresolved", "the payload has attribution: unresolved, "+
			"so your application didn't know which customer to bill")
	}
	if raw := f.Get("original_state"); raw != nil {
		if word, ok := f.Word("original_state"); !ok || word != Billed {
			return Problemf("original_ineligible", "the payload's original_state says that the event to correct is %s, "+
				"not %s, so weir doesn't send the correction", Clip(raw), Billed)
		}
	}
	return nil
}

// Misplaced refuses a cancellation in an item of another kind.
func (f Fields) Misplaced(kind string) *Problem {
	if kind == Adjustment || f.Get("cancel") == nil {
		return nil
	}
	return Problemf("payload_invalid", "cancel is only for items of subject_kind %s, but this item has the subject_kind %s",
		Adjustment, kind)
}

// Check returns why an item of the kind could never be sent with the payload, whatever the configuration. It returns
// nil if it could, and if the producer itself rules it out.
func Check(kind string, payload []byte) *Problem {
	if len(payload) > Max {
		return Problemf("payload_invalid", "payload has %d bytes, but at most %d are allowed", len(payload), Max)
	}
	f, p := Parse(payload)
	if p != nil || f.Verdict() != nil {
		return p
	}
	name := "meter"
	if f.Get("meter") == nil && f.Get("feature") != nil {
		name = "feature"
	}
	if _, p := f.Text(name); p != nil {
		return p
	}
	if p := f.Misplaced(kind); p != nil {
		return p
	}
	if kind == Adjustment {
		_, p = f.Cancel()
	} else {
		_, p = f.usage(0)
	}
	return p
}

const (
	// Past is the maximum age of usage when Stripe gets it.
	Past = 35 * 24 * time.Hour
	// Ahead is how far in the future usage may be when it is sent. Stripe takes five minutes; one is left for clocks
	// that differ.
	Ahead = 4 * time.Minute
	// Remembered is how long Stripe remembers an identifier at least.
	Remembered = 24 * time.Hour
	// Patience is how far in the future usage may be for weir to wait until it can send it.
	Patience = 24 * time.Hour
)

// Window returns why usage of the time t is too old, or too far in the future to wait for.
func Window(t, now time.Time) *Problem {
	usage := t.UTC().Format(time.RFC3339)
	switch {
	case t.Before(now.Add(-Past)):
		return Problemf("timestamp_window", "the usage is dated %s, and Stripe refuses usage that is more than 35 days old", usage)
	case t.Sub(now)-Ahead > Patience:
		return Problemf("timestamp_window", "the usage is dated %s, which is more than a day in the future", usage)
	}
	return nil
}
