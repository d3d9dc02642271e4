package count

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Meter says how usage is counted and billed.
type Meter struct {
	// What is billed of the usage. sum: the values of a window. count: its rows, whatever their value; one with a
	// negative value takes one back. last: its latest value, for meters that bill a level. max and unique: the highest
	// value and the number of distinct keys of a billing period, sent as differences to a meter that sums. time_weighted:
	// level × time, where each row is the new level of its key.
	Aggregate string `yaml:"aggregate" oneof:"sum count last max unique time_weighted"`
	// Unit of time of a time_weighted meter, in whole seconds: a level of 1 for this long bills 1.
	Unit time.Duration `yaml:"unit"`
	// How long a level of a time_weighted meter counts, if a job records each key's level again and again. A key without
	// a newer reading then has the level 0. Choose more than the job's longest pause. 0: a level holds until the next.
	// Write the 0 to say that this is meant although a job feeds the meter.
	ExpireAfter time.Duration `yaml:"expire_after"`
	// What a level of a time_weighted meter means if its key already has one under other dimensions. moves: it ends that
	// one, as when a volume changes its region. adds: both are billed, as for a replica. Empty: the earlier level waits,
	// and weir asks. With expire_after, empty stands for adds.
	SameKey string `yaml:"same_key" oneof:"moves adds"`
	// Length of a window, from 1m to 1h. It must divide an hour. Each window and series becomes one item or more.
	Window time.Duration `yaml:"window"`
	// How often a window emits what it has gained while it is still open: 1s or more for sum and count, and 1m or more
	// otherwise. Below 1m, usage is sent as soon as it is counted, and gathers while its window's latest item isn't
	// accepted. A window that ends earlier emits at its end. 0 stands for 5m for last, max and unique, and for 24h otherwise.
	Every time.Duration `yaml:"every"`
	// How long a window waits for late usage after its end. What comes later is another item. At the end of a billing
	// period or of a price, no window waits.
	Grace time.Duration `yaml:"grace"`
	// Dimensions that prices depend on. Each combination of their values is a series with windows of its own; weir
	// ignores other dimensions.
	Dimensions []string `yaml:"dimensions"`
	// Confirms that a new aggregate or new dimensions end the levels of a time_weighted, last or repeating max meter. It
	// names the old ones, as in time_weighted/region, so it allows no later change. Without it, the meter keeps its stored rule.
	EndLevelsOf string `yaml:"end_levels_of"`
	// Maximum number of series that a tenant may have in a window. If it has more, weir holds their windows. 0 stands for
	// 100 on a Stripe lane, since Stripe takes no more for a customer and meter, and for 1,000 on other lanes.
	MaxSeries int `yaml:"max_series"`
	// The largest quantity that one event can have, in either direction. A larger event waits for a person, who bills it
	// or gives it up, while the customer's other usage goes on. It applies to outbox rows, raw usage and followed tables,
	// but not to weir's own sums. Empty: there is no limit.
	MaxValue string `yaml:"max_value"`
	// Field of an HTTP event's data that holds the value, or for unique the key, as in total_tokens or $.usage.input.
	// The dimensions are then fields of data too, and other fields are ignored. Empty: data has weir's own form.
	ValueField string `yaml:"value_field"`
	// Type of the HTTP events that feed the meter, besides its name. Several meters may have the same one.
	FromType string `yaml:"from_type"`
	// Conditions on the data of an HTTP event, as in [status=ok, model!=free]. The meter ignores other events. Of
	// several conditions with = on one field, one must hold. A missing field is empty.
	Filter []string `yaml:"filter"`
	// Whether weir only counts a new meter's usage and compares it with the provider's sums, while another job reports it.
	// It applies when weir first sees the meter. From then on, only weir usage cutover changes who bills. Write the
	// false to say that no other job has reported the rows that a since bills, where the provider's sums can't show that.
	Shadow bool `yaml:"shadow"`
	// Lane that sends the items.
	Lane string `yaml:"lane"`
	// The provider's meter. Empty: it has the same name.
	Event string `yaml:"event"`
	// Feature of the lane's mapping that the items name instead of a meter.
	Feature string `yaml:"feature"`
	// Which customer the items name. tenant: the tenant_key is the provider's customer, unless weir.customers names
	// another. table: weir.customers must name one, and weir holds the windows of tenants that it lacks. With
	// usage.customers_query or usage.customers_from, it is always table.
	Customers string `yaml:"customers" oneof:"tenant table"`
	// What the rows of a meter with the aggregate last or max are. true: levels, such as seats. Each billing period begins
	// with the latest one, until that is 0 or the subscription ends. false: samples. A period without a row bills
	// nothing. A new meter must say which. Without this line, one that exists keeps its rule.
	Repeat bool `yaml:"repeat"`
	// Whether relays bill usage that has missed its invoice in the current period, if it costs no more there.
	// Without write_off_up_to, that is only usage of a sum, count or time_weighted that came after the invoice was
	// finalized.
	CarryForward bool `yaml:"carry_forward"`
	// The largest quantity that relays write off for one billing period, if usage couldn't reach the line and isn't
	// carried forward. Empty: a person decides, with weir invoices late.
	WriteOffUpTo string `yaml:"write_off_up_to"`

	// KeepsRepeat reports that the settings leave Repeat out, so that the stored rule holds.
	KeepsRepeat bool
}

// DefaultMeter returns the settings of a meter that has none.
func DefaultMeter() Meter {
	return Meter{Aggregate: "sum", Unit: time.Hour, Window: time.Hour, Grace: 2 * time.Minute, Lane: "stripe", Customers: "tenant"}
}

// SetDefaults sets the defaults of a meter in a file.
func (m *Meter) SetDefaults() { *m = DefaultMeter() }

// SendsEarly reports whether the meter's usage is sent as soon as it is counted, since Every is under a minute.
func (m Meter) SendsEarly() bool { return m.Every > 0 && m.Every < emit.EarlyBelow }

// MayRepeat reports whether the meter's rows can be levels as well as samples.
func (m Meter) MayRepeat() bool { return m.Aggregate == "last" || m.Aggregate == "max" }

// ReadsValues reports whether the size of an event's value matters to the bill.
func (m Meter) ReadsValues() bool { return m.Aggregate != "count" && m.Aggregate != "unique" }

func (m Meter) unit() time.Duration { return cmp.Or(m.Unit, time.Hour) }

func (m Meter) every() time.Duration {
	if m.Aggregate == "last" || m.Aggregate == "max" || m.Aggregate == "unique" {
		return cmp.Or(m.Every, 5*time.Minute)
	}
	return cmp.Or(m.Every, 24*time.Hour)
}

// Address is where a lane's items go.
type Address struct {
	Account        string // of the provider; "" is the key's own
	Mode           string // live or test
	MappingVersion string // of the lane's mapping
}

// StripeSeries is how many combinations of dimensions Stripe takes for a customer and meter, over all their events.
const StripeSeries = 100

// plain is what weir.meters allows in the names of meters, key what a provider takes as a dimension.
var (
	plain = regexp.MustCompile(`^[!-~]{1,100}$`)
	key   = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,100}$`)
	field = regexp.MustCompile(`^(\$\.)?[\pL\pN_-]+(\.[\pL\pN_-]+)*$`)

	quantity = regexp.MustCompile(`^\d{1,30}(\.\d{1,20})?$`)
)

// ValidateMeters checks meters by their names.
func ValidateMeters(meters map[string]Meter) error {
	var wrong setting.Problems
	for name, m := range sorted.Map(meters) {
		wrong.Check(plain.MatchString(name), "meters", "%s is no name of a meter: use 1 to 100 characters of ASCII, without spaces", name)
		wrong.Add(setting.Path("meters."+name), m.validate())
	}
	return wrong.Err()
}

func (m Meter) validate() error {
	var wrong setting.Problems
	wrong.Check(m.Window >= time.Minute && m.Window <= time.Hour && time.Hour%m.Window == 0 && m.Window%time.Second == 0, "window",
		"%v doesn't divide an hour into windows of 1m or more", m.Window)
	if m.Aggregate == "sum" || m.Aggregate == "count" {
		wrong.Check(m.Every == 0 || m.Every >= time.Second, "every", "%v: need 1s or more", m.Every)
	} else {
		wrong.Check(m.Every == 0 || m.Every >= emit.EarlyBelow, "every",
			"%v: need 1m or more for the aggregate %s; only sum and count can send more often", m.Every, m.Aggregate)
	}
	wrong.Check(m.Grace <= 30*24*time.Hour, "grace", "%v: need 30 days or less", m.Grace)
	wrong.Check(m.Unit >= 0 && m.Unit%time.Second == 0, "unit", "%v: need whole seconds, such as 1h", m.Unit)
	wrong.Check(m.unit() == time.Hour || m.Aggregate == store.Weighted, "unit", "is only for the aggregate time_weighted, not for %s: remove it", m.Aggregate)
	wrong.Check(m.ExpireAfter == 0 || m.ExpireAfter >= time.Minute, "expire_after", "%v: need 1m or more", m.ExpireAfter)
	wrong.Check(m.ExpireAfter == 0 || m.Aggregate == store.Weighted, "expire_after",
		"is only for the aggregate time_weighted, not for %s: remove it", m.Aggregate)
	wrong.Check(m.SameKey == "" || m.Aggregate == store.Weighted, "same_key",
		"is only for the aggregate time_weighted, not for %s: remove it", m.Aggregate)
	wrong.Check(m.MaxSeries >= 0, "max_series", "%d: need at least 1, or 0 for the lane's default", m.MaxSeries)
	wrong.Check(!m.Repeat || m.MayRepeat(), "repeat",
		"only a level can be repeated: remove it, or use the aggregate last or max")
	wrong.Check(m.Event == "" || m.Feature == "", "feature", "is set besides event: keep one of them")
	wrong.Check(m.ValueField == "" || field.MatchString(m.ValueField), "value_field", "%s is no field: write it as in total_tokens or $.usage.input", m.ValueField)
	adds := m.Aggregate == "sum" || m.Aggregate == "count" || m.Aggregate == store.Weighted
	wrong.Check(!m.CarryForward || adds || m.WriteOffUpTo != "", "carry_forward",
		"is only for the aggregates sum, count and time_weighted, not for %s: remove it, or set write_off_up_to",
		m.Aggregate)
	wrong.Check(m.WriteOffUpTo == "" || quantity.MatchString(m.WriteOffUpTo), "write_off_up_to",
		"%s is no quantity: write a number such as 0, 5000 or 2.5", m.WriteOffUpTo)
	wrong.Check(m.MaxValue == "" || quantity.MatchString(m.MaxValue) && strings.Trim(m.MaxValue, "0.") != "", "max_value",
		"%s is no quantity above 0: write a number such as 1000000 or 2.5, or remove the line for no limit", m.MaxValue)
	wrong.Check(m.MaxValue == "" || m.ReadsValues(), "max_value",
		"isn't for the aggregate %s, which bills no event's value: remove it", m.Aggregate)
	for _, condition := range m.Filter {
		name, value, found := strings.Cut(condition, "=")
		named := field.MatchString(strings.TrimSuffix(name, "!")) && !strings.ContainsAny(name, "<> ")
		wrong.Check(found && named && value == strings.Trim(value, `='" `), "filter",
			"%s is no condition: write it as in status=ok or model!=free", condition)
	}
	for _, name := range m.Dimensions {
		wrong.Check(key.MatchString(name), "dimensions", "%s is no name of a dimension: use 1 to 100 letters, digits and _ . -", name)
	}
	return wrong.Err()
}
