package follow

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
)

// CustomersView has the rows of usage.customers_query.
const CustomersView = "weir.who_pays"

// Settings are what a database is to agree with.
type Settings struct {
	Tables    map[string]Table // nil leaves the tables as they are
	Customers string           // the query; "" leaves it as it is
	Meters    map[string]count.Meter
}

// Table says what the rows of an application's table bill.
type Table struct {
	// The table whose writes weir bills (a followed table), with its schema. Empty: the table in the schema public that
	// has this entry's name.
	Table string `yaml:"table"`
	// What a row of the table is. events (the default): one event, and a change of its value is billed at the row's
	// time. counters: a running total, whose changes are billed when they happen; a fall to almost 0 may be a reset, so
	// it waits for your decision. restarting_counters: a running total, and a fall means that it has begun again at 0.
	// lifetime_counters: a running total that is never reset, so every fall is a refund.
	Rows string `yaml:"rows" oneof:"events counters restarting_counters lifetime_counters"`
	// SQL expression for the date that a counter's row is for. While that date stays the same, every fall of the
	// counter is a refund, and a change that is made after that day is billed as usage of that day. If the row gets a
	// later date, it counts from 0 again.
	Day string `yaml:"day" form:"sql"`
	// SQL expression for the start of the period that a counter's row is for. Together with period_end, it works like
	// day.
	PeriodStart string `yaml:"period_start" form:"sql"`
	// SQL expression for the first moment after that period, as in month + interval '1 month'.
	PeriodEnd string `yaml:"period_end" form:"sql"`
	// SQL expression for a row's tenant: the account in your application whose usage it is. In all SQL of this section,
	// write other tables, functions and types with their schema.
	Tenant string `yaml:"tenant" form:"sql"`
	// SQL expression for the time of a row's event, such as created_at. A row's time must not change.
	At string `yaml:"at" form:"sql"`
	// SQL expression for the time at which a row ends, such as ended_at, for things that are billed by their duration.
	// It is NULL while the thing is running. The table's meters must be time_weighted.
	Until string `yaml:"until" form:"sql"`
	// Time zone in which weir reads dates, and timestamps without a zone, such as UTC or America/Los_Angeles. It is
	// required for a new table that uses either. Empty: a table that weir already follows keeps its zone.
	TimeZone string `yaml:"time_zone"`
	// SQL condition for the rows that are billed. If an event's row changes and no longer meets it, its usage is
	// refunded.
	Where string `yaml:"where" form:"sql"`
	// What to bill if a billed row is deleted, and a new row has the same tenant and time. Say the deleted row had 100,
	// and the new one has 120. adds: the new row is further usage, so weir bills 120 more. replaces: it is a
	// correction, so weir bills 20 more. Empty: weir bills 20 more, and asks you about the other 100.
	Reinserted string `yaml:"reinserted" oneof:"adds replaces"`
	// SQL expression for a row's dimensions, as in jsonb_build_object('model', model).
	Dimensions string           `yaml:"dimensions" form:"sql"`
	Meters     map[string]Meter `yaml:"meters"`
}

// Meter says what a row gives to one of usage.meters.
type Meter struct {
	// SQL expression for the quantity that a row bills. A result of NULL bills nothing. In a plain sum of columns, such
	// as input + output, a NULL column counts as 0. Empty: the column with the meter's name, or 1 for count and unique
	// meters.
	Value string `yaml:"value" form:"sql"`
	// SQL expression for a row's key. A unique meter counts the distinct keys, such as user ids. For a time_weighted
	// meter, the key names the thing whose level (present size) the row gives, such as a volume's id.
	Key string `yaml:"key" form:"sql"`
	// Also bill the events that are already in the table, if their time is this one or later. Empty: bill only rows
	// that are inserted from now on.
	Since time.Time `yaml:"since"`
}

// Relation returns the SQL of the table whose entry has a name.
func (t Table) Relation(name string) string { return cmp.Or(t.Table, "public."+name) }

func (t Table) counters() bool { return t.Rows != "" && t.Rows != "events" }

var (
	word      = regexp.MustCompile(`^[a-z][a-z0-9_]{0,49}$`)
	qualified = regexp.MustCompile(`^([\pL\d_$]+|("[^"]*")+)\.([\pL\d_$]+|("[^"]*")+)$`)
	moving    = regexp.MustCompile(`(?i)^"?(updated|modified)_?(at|on)?"?$`)
	addition  = regexp.MustCompile(`^\s*(\w+|"\w+")(\s*\+\s*(\w+|"\w+"))+\s*$`)
	place     = regexp.MustCompile(`^(UTC|\w+/.+)?$`)
)

// NeedsCounters reports whether an entry dates its sums by their latest change, which is what counters are for.
func (s Settings) NeedsCounters(name string) bool {
	t := s.Tables[name]
	for meter, m := range t.Meters {
		if s.Meters[meter].Aggregate != "sum" || !m.Since.IsZero() {
			return false
		}
	}
	return t.Where+t.Until == "" && moving.MatchString(t.At)
}

// Validate checks all but the SQL, which only a database can.
func (s Settings) Validate() error {
	var wrong setting.Problems
	fed := map[[3]string]bool{}
	for name, t := range sorted.Map(s.Tables) {
		at := setting.Path("tables." + name)
		wrong.Check(word.MatchString(name), at, "use a name of up to 50 small letters, digits and _, and put the table's "+
			"real name into the setting table")
		wrong.Check(t.Table == "" || qualified.MatchString(t.Table), at+".table", "write it as in public.requests")
		wrong.Check(t.Tenant != "", at+".tenant", "is missing: name the column that says whose row it is")
		wrong.Check((t.At == "") == t.counters(), at+".at", "set it if the rows are events, and leave it out if they are "+
			"counters")
		wrong.Check(!s.NeedsCounters(name), at+".at", "changes with each update of a row: name a time that never changes, "+
			"such as created_at, or set rows to counters")
		wrong.Check(t.Day+t.PeriodStart == "" || t.Rows == "counters", at+".rows", "set it to counters: day and period_start "+
			"are only for counters")
		wrong.Check(t.Day == "" || t.PeriodStart == "", at+".day", "says the same as period_start: keep one of them")
		wrong.Check((t.PeriodStart == "") == (t.PeriodEnd == ""), at+".period_end", "a period needs both period_start and period_end")
		wrong.Check(t.Reinserted == "" || t.Until == "" && t.At+t.Day+t.PeriodStart != "", at+".reinserted",
			"is only for events, and for counters with day or period_start: remove it")
		wrong.Check(place.MatchString(t.TimeZone), at+".time_zone", "write UTC, or a place such as Europe/Paris")
		wrong.Check(len(t.Meters) > 0, at+".meters", "is missing: name a meter, or remove the table")
		for meter, m := range sorted.Map(t.Meters) {
			at := at + setting.Path(".meters."+meter)
			aggregate := s.Meters[meter].Aggregate
			keyed := aggregate == "unique" || aggregate == "time_weighted" && t.Until == ""
			feed := [3]string{t.Relation(name), t.Where, meter}
			wrong.Check(!fed[feed], at, "another entry of usage.tables bills this meter from the same rows: keep only one "+
				"of the two")
			fed[feed] = true
			wrong.Check(aggregate != "", at, "isn't in usage.meters: add it there")
			wrong.Check(aggregate != "unique" || m.Key != "", at+".key", "is missing: name the column whose distinct values "+
				"the meter counts, such as user_id")
			wrong.Check(keyed || m.Key == "", at+".key", "is only for unique meters, and for time_weighted meters of a table "+
				"without the setting until: remove it")
			wrong.Check(t.Until == "" || aggregate == "time_weighted", at, "the table has the setting until, so its rows are "+
				"billed by their duration: set %s to time_weighted, or remove until", setting.Path("meters."+meter+".aggregate"))
			wrong.Check(t.Until == "" || s.Meters[meter].ExpireAfter == 0, at,
				"the table has the setting until, which says when each row ends: remove the meter's expire_after")
			wrong.Check(!t.counters() || aggregate == "sum" && m.Since.IsZero(), at,
				"the table's rows are counters, so this meter needs the aggregate sum, and can't have the setting since")
		}
	}
	return wrong.Err()
}

// mapping is one meter of one table, as weir.followed_meters keeps it.
type mapping struct {
	Table      string    `json:"table"`
	Kind       string    `json:"kind"`
	Tenant     string    `json:"tenant"`
	Where      string    `json:"where"`
	Value      string    `json:"value"`
	At         string    `json:"at"`
	Until      string    `json:"until"`
	Zone       string    `json:"zone,omitempty"` // "": weir.with_zone decides
	Dimensions string    `json:"dimensions"`
	Key        string    `json:"key,omitempty"` // "": the row's primary key
	Since      time.Time `json:"since,omitzero"`
	Reinserted string    `json:"reinserted,omitempty"`

	PeriodStart string `json:"period_start,omitempty"`
	PeriodEnd   string `json:"period_end,omitempty"`
}

func (s Settings) mapping(name, meter string) mapping {
	t := s.Tables[name]
	given := t.Meters[meter]
	m := mapping{
		Table:      t.Relation(name),
		Kind:       s.Meters[meter].Aggregate,
		Tenant:     t.Tenant,
		Where:      cmp.Or(t.Where, "true"),
		Value:      cmp.Or(given.Value, pgx.Identifier{meter}.Sanitize()),
		At:         cmp.Or(t.At, "now()"),
		Until:      "NULL",
		Zone:       t.TimeZone,
		Dimensions: cmp.Or(t.Dimensions, "'{}'"),
		Since:      given.Since.UTC(),
		Reinserted: t.Reinserted,
	}
	if m.Kind == "sum" && addition.MatchString(m.Value) { // one NULL would hide the other columns' usage
		m.Value = "coalesce(" + strings.ReplaceAll(m.Value, "+", ", 0) + coalesce(") + ", 0)"
	}
	switch {
	case t.Day != "":
		m.Kind = "period_counters"
		m.PeriodStart = "(" + t.Day + "\n)::date"
		m.PeriodEnd = m.PeriodStart + " + 1"
	case t.PeriodStart != "":
		m.Kind = "period_counters"
		m.PeriodStart = t.PeriodStart
		m.PeriodEnd = t.PeriodEnd
	case t.counters():
		m.Kind = t.Rows
	case t.Until != "":
		m.Kind = "span"
		m.Until = "coalesce((" + t.Until + "\n)::timestamptz, 'infinity')"
		m.Where = "(" + m.Where + "\n) AND (" + t.At + "\n) IS NOT NULL"
	case m.Kind == "count":
		m.Value = "1 - 2 * ((" + cmp.Or(given.Value, "1") + "\n) < 0)::int"
	case m.Kind == "unique":
		m.Key = "coalesce((" + given.Key + "\n)::text, '')"
		m.Value = cmp.Or(given.Value, "1")
		m.Where = "(" + m.Where + "\n) AND " + m.Key + " <> ''"
	case m.Kind == "time_weighted":
		m.Key = cmp.Or(given.Key, "''")
	}
	return m
}
