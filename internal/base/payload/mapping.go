package payload

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// Mapping turns features, the producer's words, into meters, Stripe's, for payloads that name a feature and no meter.
// It is applied at an item's first attempt.
type Mapping struct {
	// Version of the mapping, which turns your own feature names into Stripe's meters. An item that names a feature
	// must have this version in its column mapping_version. Otherwise it is quarantined (set aside unsent) with the
	// reason mapping_changed. Required if features is set.
	Version string `yaml:"version"`
	// Earlier values of version. Items that have one of them are sent too, by the present mapping.
	AcceptedVersions []string `yaml:"accepted_versions"`
	// The rules, by feature.
	Features map[string]Feature `yaml:"features" entry:"feature"`
}

// SetDefaults sets the defaults of a feature in a file.
func (f *Feature) SetDefaults() { f.Format = Integer }

// Feature says how the usage of a feature is reported.
type Feature struct {
	// Event name of the Stripe meter that gets this feature's usage. Required.
	Meter string `yaml:"meter"`
	// Payload key in which the Stripe meter expects the customer: its customer_mapping.event_payload_key. Empty: this
	// meter's customer_key under the lane's meters, or else Stripe's default.
	CustomerKey string `yaml:"customer_key"`
	// Payload key in which the Stripe meter expects the value: its value_settings.event_payload_key. Empty: this
	// meter's value_key under the lane's meters, or else Stripe's default.
	ValueKey string `yaml:"value_key"`
	// Whether the feature's values are integer or decimal. Items with other values are quarantined.
	Format Format `yaml:"format"`
	// Additional payload keys that the feature's items may have. Items with other keys are quarantined.
	Dimensions []string `yaml:"dimensions"`
	// Account that the feature's items must name, acct_…. Empty: any.
	Account string `yaml:"account"`
	// The only mode in which the feature's usage is sent: live or test. Empty: both.
	Mode Mode `yaml:"mode"`
	// Time at which weir takes over reporting this feature from another program, as in 2026-01-01T00:00:00Z. Usage of a
	// period that began earlier is that program's to report, so weir quarantines it. Empty: no cutover.
	Cutover time.Time `yaml:"cutover"`
	// Whether another program still reports this feature to Stripe. weir then quarantines the feature's items instead
	// of sending them.
	Buffered bool `yaml:"buffered"`
}

// Format says which values a feature has.
type Format string

// The formats.
const (
	Integer Format = "integer" // whole numbers, as most meters count
	Decimal Format = "decimal" // up to 12 decimals
)

// Keys returns the payload keys of the feature's meter: its own, else those in meters, else Stripe's.
func (f Feature) Keys(meters map[string]MeterConfig) MeterConfig {
	known := meters[f.Meter]
	return MeterConfig{
		CustomerKey: cmp.Or(f.CustomerKey, known.CustomerKey),
		ValueKey:    cmp.Or(f.ValueKey, known.ValueKey),
	}.WithDefaults()
}

// Validate checks the mapping. meters are the configured ones.
func (m Mapping) Validate(meters map[string]MeterConfig) error {
	var wrong setting.Problems
	wrong.Check(m.Version != "" || len(m.Features) == 0, "version", "is missing: set one, such as v1. "+
		"weir compares it with the mapping_version of each item that names a feature")
	seen := map[string]MeterConfig{}
	for name, f := range sorted.Map(m.Features) {
		wrong.Check(Short(name), "features", "%s is not a feature's name: use 1 to %d printable characters", name, MaxText)
		keys, where := meters[f.Meter], setting.Text("meters."+f.Meter)
		if first, ok := seen[f.Meter]; ok {
			keys, where = first, "another feature of its meter"
		}
		wrong.Add(setting.Path("features."+name), f.validate(f.Keys(meters), keys, where))
		seen[f.Meter] = f.Keys(meters)
	}
	return wrong.Err()
}

// validate checks a feature. known are the payload keys that its meter has elsewhere (where), if any.
func (f Feature) validate(keys, known MeterConfig, where setting.Text) error {
	wrong := keys.problems()
	if known != (MeterConfig{}) {
		const other = "%s differs from %s (%s): a meter has only one"
		known = known.WithDefaults()
		wrong.Check(keys.CustomerKey == known.CustomerKey, "customer_key", other, keys.CustomerKey, where, known.CustomerKey)
		wrong.Check(keys.ValueKey == known.ValueKey, "value_key", other, keys.ValueKey, where, known.ValueKey)
	}
	wrong.Check(f.Meter != "", "meter", "is missing: name the meter's event_name")
	wrong.Check(f.Meter == "" || Short(f.Meter), "meter", noEvent, f.Meter, MaxText)
	wrong.Word("format", string(cmp.Or(f.Format, Integer)), string(Integer), string(Decimal))
	wrong.Word("mode", string(cmp.Or(f.Mode, Live)), string(Live), string(Test))
	wrong.Check(f.Account == "" || IsAccount(f.Account), "account", "%s is not an account: write acct_…, or leave it empty",
		f.Account)
	for _, d := range f.Dimensions {
		wrong.Check(Key(d) && d != keys.CustomerKey && d != keys.ValueKey, "dimensions",
			"%s can't be a dimension: use a payload key other than the customer's and the value's", d)
	}
	return wrong.Err()
}

// admits returns why the feature's rules don't admit an event, or nil.
func (ft *Feature) admits(e *Event, f Fields) *Problem {
	if ft.Format != Decimal && strings.Contains(e.Value, ".") {
		return Problemf("invalid_value", "value %s is not a whole number, but the feature's format is %s", e.Value, Integer)
	}
	for key := range e.Dimensions {
		if !slices.Contains(ft.Dimensions, key) {
			return Problemf("dimensions_invalid", "the feature has no dimension %q: add it to the mapping, then requeue", key)
		}
	}
	if ft.Cutover.IsZero() {
		return nil
	}
	start := e.Timestamp
	if f.Get("period_start") != nil {
		var p *Problem
		if start, p = f.Time("period_start"); p != nil {
			return p
		}
	}
	if began := time.Unix(start, 0); began.Before(ft.Cutover) {
		return Problemf("period_buffered", "the usage's period began at %s, before the feature's cutover to weir at %s, "+
			"so your previous reporting job sends it",
			began.UTC().Format(time.RFC3339), ft.Cutover.UTC().Format(time.RFC3339))
	}
	return nil
}

// MeterConfig holds the payload keys under which a meter expects customer and value.
type MeterConfig struct {
	// Payload key in which the Stripe meter expects the customer: its customer_mapping.event_payload_key.
	CustomerKey string `yaml:"customer_key"`
	// Payload key in which the Stripe meter expects the value: its value_settings.event_payload_key.
	ValueKey string `yaml:"value_key"`
}

// WithDefaults returns the keys, with Stripe's defaults for empty ones.
func (m MeterConfig) WithDefaults() MeterConfig {
	return MeterConfig{CustomerKey: cmp.Or(m.CustomerKey, "stripe_customer_id"), ValueKey: cmp.Or(m.ValueKey, "value")}
}

// SetDefaults sets the defaults of a meter in a file.
func (m *MeterConfig) SetDefaults() { *m = m.WithDefaults() }

const noEvent = "%s is not an event_name: use 1 to %d printable characters"

// ValidateMeters checks meters by their event names.
func ValidateMeters(meters map[string]MeterConfig) (wrong setting.Problems) {
	for name, meter := range sorted.Map(meters) {
		wrong.Check(Short(name), "meters", noEvent, name, MaxText)
		wrong.Add(setting.Path("meters."+name), meter.WithDefaults().problems())
	}
	return wrong
}

func (m MeterConfig) problems() (wrong setting.Problems) {
	const noKey = "%s is not a payload key: use 1 to %d letters, digits, _, - or ."
	wrong.Check(Key(m.CustomerKey), "customer_key", noKey, m.CustomerKey, MaxText)
	wrong.Check(Key(m.ValueKey), "value_key", noKey, m.ValueKey, MaxText)
	wrong.Check(m.CustomerKey != m.ValueKey, "value_key", "is the same as customer_key: "+
		"a meter needs separate payload keys for the customer and the value")
	return wrong
}

// Event is what an item asks Stripe to record.
type Event struct {
	Meter string
	Keys  MeterConfig
	Usage
	OriginalBilled bool    // the producer says that the original was billed
	Cancel         *Cancel // set instead of Usage if the item cancels an event
	Window         bool    // the item is that of a window of raw usage
	// Aggregate is the window's, or "" if it isn't known. The payload doesn't have it, so a Reader leaves it empty.
	Aggregate string
}

// fits refuses dimensions whose key is the meter's for the customer or the value.
func (e *Event) fits() *Problem {
	for key := range e.Dimensions {
		if key == e.Keys.CustomerKey || key == e.Keys.ValueKey {
			return Problemf("dimensions_invalid", "dimension %q has the name that the meter uses for the customer or the "+
				"value: rename the dimension", key)
		}
	}
	return nil
}

// Payload returns Stripe's payload: the customer, the value and the dimensions, under the meter's keys.
func (e *Event) Payload() map[string]string {
	out := make(map[string]string, len(e.Dimensions)+2)
	maps.Copy(out, e.Dimensions)
	out[e.Keys.CustomerKey] = e.Customer
	out[e.Keys.ValueKey] = e.Value
	return out
}

// Cancel is the content of a cancellation.
type Cancel struct {
	Identifier string    // of the event
	Received   time.Time // when Stripe got it; zero if the payload doesn't say
}

// Cancel reads a cancellation.
func (f Fields) Cancel() (*Cancel, *Problem) {
	identifier, p := f.Text("cancel")
	c := &Cancel{Identifier: identifier}
	if p == nil && f.Get("received_at") != nil {
		var at int64
		at, p = f.Time("received_at")
		c.Received = time.Unix(at, 0)
	}
	return c, p
}

// Usage is the content of an event.
type Usage struct {
	Customer   string
	Value      string // a plain decimal
	Timestamp  int64  // Unix seconds
	Dimensions map[string]string
	Original   string // the identifier of the event that this one corrects, "" if it names none
}

// Usage reads usage.
func (f Fields) Usage() (Usage, *Problem) { return f.usage(storedDimensions) }

// usage accepts more than MaxDimensions dimensions if they have at most room bytes.
func (f Fields) usage(room int) (u Usage, p *Problem) {
	if u.Customer, p = f.Text("customer"); p != nil {
		return u, p
	}
	if u.Value, p = f.Value(); p != nil {
		return u, p
	}
	if u.Timestamp, p = f.Time("timestamp"); p != nil {
		return u, p
	}
	if u.Dimensions, p = f.dimensions(room); p != nil {
		return u, p
	}
	if f.Get("original") != nil {
		u.Original, p = f.Text("original")
	}
	return u, p
}
