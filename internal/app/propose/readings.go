package propose

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/attach"
)

// This file recognises a table into which a job writes readings of a level, such as each volume's size every few hours.
// Their sum would depend on how often the job runs. The evidence is names, and rows that are evenly spaced and hardly
// change.

const timeWeighted = "time_weighted"

var (
	readingTable = regexp.MustCompile(`snapshot|reading|sample|measurement|gauge|level|census|inventor|poll|sizes?$|storage`)
	// gaugeName is a quantity that a thing has at a moment.
	gaugeName = regexp.MustCompile(`(^|_)(size|storage|stored|disk|capacity|provisioned|allocated|memory|ram|v?cpus?|gpus?|` +
		`cores|replicas|nodes|instances|objects|files|seats|members|users|active|current)(_|$)`)
	// headcountName is a level that is usually billed by its peak.
	headcountName = regexp.MustCompile(`(^|_)(seats?|members?|users?)(_|$)`)
	// flowName is a quantity that is used up, so that its rows add up however regular they are.
	flowName = regexp.MustCompile(`(^|_)(tokens?|requests?|calls?|pages|credits|ms|seconds|secs|minutes|hours|days|` +
		`characters|chars|words|images|segments|messages|emails|events|cost|cents|spend|consumed|delta|added|new|` +
		`egress|ingress|bandwidth|traffic|transfer(red)?|sent|received|read|written|processed|scanned|(up|down)loaded|in|out)(_|$)`)
	bytesName = regexp.MustCompile(`(^|_)(bytes|[kmgt]i?b)(_|$)`)
	thingName = regexp.MustCompile(`volume|disk|bucket|database|resource|instance|cluster|repo|project|site|device|index|^(key|name)$`)
)

// findReadings decides whether the rows are readings, unless the flags say what they are. If so, it fills in the answers.
func (p *Proposal) findReadings(ctx context.Context) {
	asked := p.Aggregate == timeWeighted
	old := p.site.Followed[p.entryName()]
	otherKind := p.Until+p.Day+p.PeriodStart+old.Until != "" || p.counters() || strings.HasSuffix(old.Rows, "counters")
	if otherKind || p.TenantSQL == "" || !asked && p.Rows+p.Aggregate != "" {
		return
	}
	at := p.readingTime()
	level := p.levelColumn()
	if at == nil || level == nil && !asked {
		return
	}
	found := p.measureRhythm(ctx, at, level)
	readings := Answers{At: cmp.Or(p.At, at.Name), Aggregate: timeWeighted, Key: found.key}
	if at.Kind == "date" { // its midnight, in --time-zone
		readings.At = at.SQL + "::timestamp"
	}
	if found.even() {
		readings.ExpireAfter = units.Duration(2 * roundInterval(found.every))
	}
	if asked {
		p.setReadings(readings, level)
		return
	}
	if !p.table.hasReadings(level, found) {
		return
	}
	peak := Answers{At: readings.At, Aggregate: "max"}
	summed := Answers{Rows: "events", At: p.At}
	if p.At+p.Since == "" {
		summed = p.catalog.shapes(ctx, p.table, p.Meters)[0]
	}
	choices := []Answers{readings, summed}
	if found.key == "" && headcountName.MatchString(level.words) {
		choices = []Answers{peak, readings, summed}
	} else if found.key == "" { // with several keys, the highest reading isn't the tenant's peak
		choices = []Answers{readings, peak, summed}
	}
	chosen := p.choose("rows", "What is a row of "+p.Table+"?", choices, func(choice Answers) Option {
		return option(choice, describeReading(choice, level))
	})
	if chosen.Aggregate != "" {
		p.setReadings(chosen, level)
	} else {
		p.setShape(chosen)
	}
}

func describeReading(choice Answers, level *column) string {
	switch choice.Aggregate {
	case timeWeighted:
		return "a reading of " + level.Name + ", which is billed for the hours until the next one"
	case "max":
		return "a reading of " + level.Name + "; the highest reading of each billing period is billed"
	}
	return describeShape(choice) + "; the rows are added up"
}

// setReadings takes the guesses for which no flag was given. level may be nil.
func (p *Proposal) setReadings(guess Answers, level *column) {
	p.At = guess.At
	p.Aggregate = guess.Aggregate
	if p.Aggregate == timeWeighted {
		p.Key = cmp.Or(p.Key, guess.Key)
		p.ExpireAfter = cmp.Or(p.ExpireAfter, guess.ExpireAfter)
		if p.ExpireAfter == "" {
			p.Note("Each row's value is billed until the next row for the same resource (--key), " +
				"so record 0 when a resource is deleted. If a job records the values regularly, " +
				"add --expire-after with twice the job's interval instead.")
		}
	}
	if len(p.Meters) > 0 || level == nil {
		return
	}
	name := level.words
	if unnamedQuantity.MatchString(name) {
		name = singular(p.table.noun())
	}
	if p.Aggregate == timeWeighted {
		name += "_hours"
	}
	p.Meters = []Meter{{Name: name, Value: level.SQL}}
	p.noteUnbilledNumbers()
}

// readingTime returns the column that says when a reading was taken, or nil.
func (p *Proposal) readingTime() *column {
	at := p.table.column(p.At)
	if p.At == "" {
		at = p.table.time()
		if period := p.table.periodColumn(); at == nil || period != nil && period.isTime() && p.table.inKey(period) {
			at = period
		}
	}
	if at == nil || !at.isTime() {
		return nil
	}
	return at
}

// levelColumn returns the quantity that may be a level. It is nil if any of the billed quantities is surely none, or
// if the rows have a start and an end.
func (p *Proposal) levelColumn() *column {
	billed := slices.Concat(p.table.quantities(), p.table.numbers(gaugeName))
	if len(p.Meters) > 0 {
		billed = slices.DeleteFunc(p.table.numbers(anyName), func(c *column) bool {
			return !slices.ContainsFunc(p.Meters, func(m Meter) bool { return c.occursIn(m.Value) })
		})
	}
	start, end := p.table.span()
	usedUp := func(c *column) bool { return flowName.MatchString(c.words) }
	if len(billed) == 0 || start != nil && end != nil || slices.ContainsFunc(billed, usedUp) {
		return nil
	}
	return cmp.Or(first(billed, func(c *column) bool { return gaugeName.MatchString(c.words) }), billed[0])
}

// hasReadings weighs the evidence that a table's rows are readings of a level.
func (t *table) hasReadings(level *column, r rhythm) bool {
	tableSaysSo := readingTable.MatchString(t.noun())
	columnSaysSo := gaugeName.MatchString(level.words)
	sized := bytesName.MatchString(level.words)
	switch {
	case r.rows < enoughRows && !r.even():
		return tableSaysSo && (columnSaysSo || sized)
	case !r.even():
		return false
	case tableSaysSo:
		return columnSaysSo || sized || r.steady()
	case columnSaysSo:
		return r.steady()
	}
	// A name such as value or bytes says nothing. The table then must not be a log, and must show different levels.
	return r.steady() && !eventTable.MatchString(t.noun()) && !t.keepsTotals() && r.series > 1 && r.levels > 1
}

// rhythm describes the recent rows of some tenants, divided into series by a key.
type rhythm struct {
	key    string        // SQL; "" if each tenant has one series
	every  time.Duration // the median pause between a series' rows
	rows   float64
	pauses float64 // rows that follow another of their series
	usual  float64 // those whose pause is within a fifth of the median
	close  float64 // those whose level is within a tenth of the one before
	series float64
	levels float64 // different ones
}

func (r rhythm) even() bool {
	return r.every >= time.Minute && r.pauses >= 3 && r.pauses >= r.rows/2 && r.usual >= r.pauses*2/3
}

func (r rhythm) steady() bool { return r.close >= r.pauses*2/3 }

// fit is higher for the key that explains the rows better.
func (r rhythm) fit() float64 {
	if !r.even() {
		return 0
	}
	return (r.usual + r.close) / r.pauses
}

// rhythmSQL reads the latest 20,000 rows of the tenants in $1. A sample of pages wouldn't have neighbouring rows.
const rhythmSQL = `
WITH weir_recent AS MATERIALIZED (
    SELECT (%[1]s
           )::text AS tenant, %[2]s::timestamptz AS at, %[3]s::numeric AS level, ARRAY[%[4]s] AS keys
      FROM %[5]s
     WHERE (%[6]s
           )::text = ANY ($1) AND %[2]s IS NOT NULL
     ORDER BY %[2]s DESC
     LIMIT 20000
), steps AS MATERIALIZED (
    SELECT k.place, level, abs(level - lag(level) OVER series) AS change,
           extract(epoch FROM at - lag(at) OVER series)::float8 AS pause
      FROM weir_recent, unnest(keys) WITH ORDINALITY k (key, place)
    WINDOW series AS (PARTITION BY k.place, tenant, k.key ORDER BY at)
), medians AS (
    SELECT place, coalesce(percentile_disc(0.5) WITHIN GROUP (ORDER BY pause), 0) AS median FROM steps GROUP BY place
), described AS (
    SELECT place,
           ARRAY[median, count(*), count(pause), count(*) FILTER (WHERE abs(pause - median) <= median / 5),
                 count(*) FILTER (WHERE change <= abs(level) / 10), count(*) - count(pause), count(DISTINCT level)] AS numbers
      FROM steps JOIN medians USING (place)
     GROUP BY place, median
)
SELECT coalesce(json_agg(numbers ORDER BY place), '[]') FROM described`

// tenantsToMeasure is how many tenants' rows show the rhythm.
const tenantsToMeasure = 20

// measureRhythm tries each column that may name the thing whose level is read, and returns the one that fits best.
// Without evidence, it goes by the names. level may be nil.
func (p *Proposal) measureRhythm(ctx context.Context, at, level *column) rhythm {
	keys := p.keyCandidates()
	best := rhythm{key: keys[0]}
	tenant, err := attach.Qualify(ctx, p.catalog.db, p.TableSQL, p.table.sqlOf(p.TenantSQL))
	if err != nil { // Follow reports it
		return best
	}
	filter := tenant
	if col := p.table.column(p.Tenant); col != nil { // saves a lookup for each row
		filter = col.SQL
	}
	some := p.catalog.sample(ctx, p.table, filter)
	levelSQL := "0"
	if level != nil {
		levelSQL = level.SQL
	}
	var keysSQL []string
	for _, key := range keys {
		keysSQL = append(keysSQL, "("+cmp.Or(p.table.sqlOf(key), "''")+"\n)::text")
	}
	q := query{
		sql:  fmt.Sprintf(rhythmSQL, tenant, at.SQL, levelSQL, strings.Join(keysSQL, ", "), p.TableSQL, filter),
		args: []any{some[:min(len(some), tenantsToMeasure)]},
	}
	var measured [][7]float64
	if err := p.catalog.query(ctx, q, &measured); err != nil {
		return best
	}
	for i, n := range measured {
		r := rhythm{key: keys[i], every: time.Duration(n[0] * float64(time.Second)),
			rows: n[1], pauses: n[2], usual: n[3], close: n[4], series: n[5], levels: n[6]}
		const clearlyBetter = 0.05
		if i == 0 || r.fit() > best.fit()+clearlyBetter {
			best = r
		}
	}
	return best
}

const mostKeyCandidates = 6

// keyCandidates returns what may tell a tenant's things apart, the likeliest first. "" stands for no key.
func (p *Proposal) keyCandidates() []string {
	if p.Key != "" {
		return []string{p.Key}
	}
	var things, others, all []string
	for _, col := range p.table.Columns {
		isID := col.refers != nil || strings.HasSuffix(col.words, "_id")
		isTenant := col.SQL == p.TenantSQL || col.Name == p.TenantSQL
		if isTenant || col.Unique || col.words == "id" || !isID && col.Kind != "text" && col.Kind != "uuid" {
			continue
		}
		if len(all) == mostKeyCandidates || eventIDName.MatchString(col.words) || outcomeName.MatchString(col.words) {
			continue
		}
		all = append(all, col.SQL)
		if thingName.MatchString(col.words) || col.Name == p.Tenant {
			things = append(things, col.Name)
		} else {
			others = append(others, col.Name)
		}
	}
	keys := slices.Concat(things, []string{""}, others)
	if len(all) > 1 {
		keys = append(keys, "concat_ws('/', "+strings.Join(all, ", ")+")")
	}
	return keys
}

// roundInterval returns the interval of a job whose runs are about so far apart.
func roundInterval(pause time.Duration) time.Duration {
	if pause > 50*time.Minute && (pause-pause.Round(time.Hour)).Abs() <= pause/10 {
		return pause.Round(time.Hour)
	}
	return pause.Round(time.Minute)
}

// expireAfter returns the value of --expire-after, which weir init has checked, or 0.
func (a Answers) expireAfter() time.Duration {
	d, _ := units.ParseDuration(cmp.Or(a.ExpireAfter, "0"))
	return d
}

var timeUnits = map[string]time.Duration{
	"second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "month": 730 * time.Hour,
}

// timeUnit returns the unit of time that a name such as cpu_seconds ends in, or 0.
func timeUnit(name string) time.Duration {
	parts := strings.Split(words(name), "_")
	return timeUnits[singular(parts[len(parts)-1])]
}

// unitOf returns the unit of a time-weighted meter. SQL such as cpu * 3600 may convert it already, and keeps the hour.
func (p *Proposal) unitOf(m Meter) time.Duration {
	if m.Value != "1" && p.table.column(m.Value) == nil {
		return time.Hour
	}
	return cmp.Or(timeUnit(m.Name), time.Hour)
}
