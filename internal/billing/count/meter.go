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
	// How the meter turns its rows into a billed quantity. sum: the total of their values. count: the number of rows,
	// whatever their values; a row with a negative value subtracts one. last: the latest value, such as a number of
	// seats. max: the highest value of a billing period. unique: the number of distinct keys in a billing period.
	// time_weighted: level × time, as for GB-hours; each row sets the new level (present size) of the thing that its key
	// names. For max and unique, weir sends each change of the result, so the provider's meter must be a sum.
	Aggregate string `yaml:"aggregate" oneof:"sum count last max unique time_weighted"`
	// The unit of time that a time_weighted meter bills in, in whole seconds. A level of 1 that lasts this long bills 1,
	// so 1h gives GB-hours or seat-hours.
	Unit time.Duration `yaml:"unit"`
	// How long a reading of a time_weighted meter is billed if no newer one follows. Set it if a job regularly records
	// each key's level, such as each volume's size. A key without a newer reading then drops to the level 0. Choose more
	// than the job's longest pause. 0: a level is billed until the next one. If a job feeds the meter and you want that,
	// write the 0 explicitly, or weir warns.
	ExpireAfter time.Duration `yaml:"expire_after"`
	// What a time_weighted meter bills if a key that already has a level gets one under other dimensions. moves: only
	// the new level, as when a volume moves to another region. adds: both levels, as for a replica. Empty: weir bills
	// the new level, holds back the earlier one, and asks you to choose. If expire_after is set, empty means adds.
	SameKey string `yaml:"same_key" oneof:"moves adds"`
	// Length of the windows in which weir adds up each tenant's usage, from 1m to 1h. It must divide an hour. Each
	// window is sent as one or more items (events at the provider) for each combination of dimensions.
	Window time.Duration `yaml:"window"`
	// How often weir sends the new usage of a window that hasn't ended yet. It must be 1s or more for sum and count, and
	// 1m or more for the other aggregates. If it is under 1m, usage is sent as soon as it is counted, but new usage
	// waits until the provider has accepted the window's previous item. A window that ends before this time has passed
	// is sent at its end. 0 means 5m for last, max and unique, and 24h for the other aggregates.
	Every time.Duration `yaml:"every"`
	// How long weir waits for late rows after a window has ended, before it sends the window's usage. Rows that come
	// even later are sent as a further item. weir doesn't wait at the end of a billing period, or when a price ends.
	Grace time.Duration `yaml:"grace"`
	// Names of the dimensions that your prices depend on, such as [model, region]. weir adds up and sends each
	// combination of their values (a series) separately. It ignores an event's other dimensions.
	Dimensions []string `yaml:"dimensions"`
	// Confirms a change of aggregate or dimensions that ends the meter's current levels, such as seats or storage. It is
	// for time_weighted and last meters, and for max meters with repeat: true. Write the old aggregate and dimensions,
	// as in time_weighted/region, so that the line confirms only this one change. Without it, the meter keeps its old
	// aggregate and dimensions.
	EndLevelsOf string `yaml:"end_levels_of"`
	// Maximum number of combinations of dimensions that one tenant may have in one window. If a tenant has more, weir
	// holds its usage in that window unbilled. 0 means 100 on a Stripe lane, since Stripe takes no more for a customer
	// and meter, and 1,000 on other lanes.
	MaxSeries int `yaml:"max_series"`
	// The largest quantity that one event can have, positive or negative. A larger event isn't billed until you bill it
	// or give it up. The customer's other usage is billed as usual. The limit applies to outbox rows, raw usage and
	// followed tables, but not to the sums that weir makes of them. Empty: there is no limit.
	MaxValue string `yaml:"max_value"`
	// For events sent over HTTP, the field of their data that holds the value, as in total_tokens or $.usage.input. For
	// a unique meter, it is the field that holds the key. The meter's dimensions are then read from fields of data too,
	// and all other fields are ignored. Empty: data has weir's own fields, which are value, dimensions and key.
	ValueField string `yaml:"value_field"`
	// For events sent over HTTP, a CloudEvents type that feeds this meter, in addition to the type that equals the
	// meter's name. Several meters may name the same type, so that one event feeds them all.
	FromType string `yaml:"from_type"`
	// For events sent over HTTP, conditions that their data must meet, as in [status=ok, model!=free]. The meter ignores
	// all other events. If several conditions with = name the same field, one of them is enough. A missing field counts
	// as empty.
	Filter []string `yaml:"filter"`
	// Whether a new meter starts in shadow mode, for use while another job still reports its usage. weir then counts the
	// usage and compares it with the provider's sums, but sends nothing. The setting applies only when weir first sees
	// the meter. After that, only weir usage cutover changes who bills. An explicit false has a second use: if a
	// followed table's setting since bills existing rows, and the provider's sums can't show whether another job has
	// reported them, it confirms that none has.
	Shadow bool `yaml:"shadow"`
	// The lane (destination) that the meter's usage is sent to.
	Lane string `yaml:"lane"`
	// Name of the meter at the billing provider, which Stripe calls the event name. Empty: the same name as this meter.
	Event string `yaml:"event"`
	// Name of a feature in the lane's mapping. The items then name this feature instead of a meter, and the mapping says
	// which of the provider's meters gets them. Use it instead of event.
	Feature string `yaml:"feature"`
	// How weir finds the provider's customer for a tenant. tenant: the tenant_key is the customer's id, unless
	// weir.customers names another customer. table: weir.customers must name the customer, and the usage of a tenant
	// without a row there is held unbilled. If usage.customers_query or usage.customers_from is set, this is always
	// table.
	Customers string `yaml:"customers" oneof:"tenant table"`
	// For a last or max meter, whether the latest value still holds in later billing periods. true: the rows are levels,
	// such as seats. Each billing period begins with the latest level, until that is 0 or the subscription ends. false:
	// the rows are samples, such as open connections, and a period without a row bills nothing. A new last or max meter
	// must set this. An existing meter without this line keeps its previous choice.
	Repeat bool `yaml:"repeat"`
	// Whether relays bill usage that has missed its invoice on the next invoice. They do so only if the usage costs no
	// more there. Unless write_off_up_to is set too, they carry only the usage of a sum, count or time_weighted meter
	// that arrived after the invoice was finalized.
	CarryForward bool `yaml:"carry_forward"`
	// The largest quantity that relays give up by themselves for one customer and billing period, if usage has missed
	// its invoice and isn't carried forward. It is in units of usage, not in money. Empty: you decide about each case,
	// which weir invoices late lists.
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
		wrong.Check(plain.MatchString(name), "meters", "%s isn't a valid name for a meter: use 1 to 100 characters of "+
			"ASCII, without spaces", name)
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
		"is only for the aggregates last and max: remove it, or use one of those")
	wrong.Check(m.Event == "" || m.Feature == "", "feature", "is set together with event: keep only one of the two")
	wrong.Check(m.ValueField == "" || field.MatchString(m.ValueField), "value_field",
		"%s isn't the name of a field: write it as in total_tokens or $.usage.input", m.ValueField)
	adds := m.Aggregate == "sum" || m.Aggregate == "count" || m.Aggregate == store.Weighted
	wrong.Check(!m.CarryForward || adds || m.WriteOffUpTo != "", "carry_forward",
		"is only for the aggregates sum, count and time_weighted, not for %s: remove it, or set write_off_up_to",
		m.Aggregate)
	wrong.Check(m.WriteOffUpTo == "" || quantity.MatchString(m.WriteOffUpTo), "write_off_up_to",
		"%s isn't a quantity: write a number such as 0, 5000 or 2.5", m.WriteOffUpTo)
	wrong.Check(m.MaxValue == "" || quantity.MatchString(m.MaxValue) && strings.Trim(m.MaxValue, "0.") != "", "max_value",
		"%s isn't a quantity above 0: write a number such as 1000000 or 2.5, or remove the line for no limit", m.MaxValue)
	wrong.Check(m.MaxValue == "" || m.ReadsValues(), "max_value",
		"isn't for the aggregate %s, which ignores the values of events: remove it", m.Aggregate)
	for _, condition := range m.Filter {
		name, value, found := strings.Cut(condition, "=")
		named := field.MatchString(strings.TrimSuffix(name, "!")) && !strings.ContainsAny(name, "<> ")
		wrong.Check(found && named && value == strings.Trim(value, `='" `), "filter",
			"%s isn't a condition: write it as in status=ok or model!=free", condition)
	}
	for _, name := range m.Dimensions {
		wrong.Check(key.MatchString(name), "dimensions", "%s isn't a valid name for a dimension: use 1 to 100 letters, "+
			"digits and _ . -", name)
	}
	return wrong.Err()
}
