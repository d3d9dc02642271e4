package count

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// row is a row of weir.usage as its producer knows it.
type row struct {
	tenant, meter string
	value         decimal.Decimal
	at            time.Time
	dimensions    map[string]string
	key           string
}

// model is what the windows must be: it adds up committed rows one by one, and shares nothing with the SQL.
type model struct {
	meters map[string]rule
	edges  map[string][]time.Time // by tenant, in order
}

// rule is a meter of weir.meters.
type rule struct {
	aggregate  string
	width      time.Duration
	dimensions []string
}

// window returns the key of the window that the row belongs to.
func (m model) window(r row) string {
	rule := m.meters[r.meter]
	start := r.at.UTC().Truncate(max(rule.width, time.Minute))
	if rule.aggregate == "max" || rule.aggregate == "unique" {
		start = time.Date(r.at.UTC().Year(), r.at.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
	}
	for _, edge := range m.edges[r.tenant] {
		if !edge.After(r.at) && (edge.After(start) || rule.aggregate == "max" || rule.aggregate == "unique") {
			start = edge
		}
	}
	kept := map[string]string{}
	for name, value := range r.dimensions {
		if slices.Contains(rule.dimensions, name) {
			kept[name] = value
		}
	}
	dimensions, err := json.Marshal(kept)
	if err != nil {
		panic(err)
	}
	return fmt.Sprintf("%s %s %s %s", r.tenant, r.meter, start.Format(time.RFC3339), dimensions)
}

// totals returns the total of each window, by its key, as text.
func (m model) totals(rows []row) map[string]string {
	windows := map[string][]row{}
	for _, r := range rows {
		if _, known := m.meters[r.meter]; known {
			windows[m.window(r)] = append(windows[m.window(r)], r)
		}
	}
	totals := map[string]string{}
	for window, rows := range windows {
		totals[window] = total(m.meters[rows[0].meter].aggregate, rows).String()
	}
	return totals
}

// levels returns the last level of each tenant's meter after each edge, or in each month before the first: the sum of the
// latest value of each series.
func (m model) levels(rows []row) map[string]string {
	rows = byTime(rows)
	series := map[string]map[string]decimal.Decimal{}
	levels := map[string]string{}
	for _, r := range rows {
		if m.meters[r.meter].aggregate != "last" {
			continue
		}
		of := r.tenant + " " + r.meter
		if series[of] == nil {
			series[of] = map[string]decimal.Decimal{}
		}
		window := m.window(r)
		series[of][window[strings.Index(window, "{"):]] = r.value
		since := time.Date(r.at.UTC().Year(), r.at.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
		for _, edge := range m.edges[r.tenant] {
			if !edge.After(r.at) {
				since = edge
			}
		}
		levels[fmt.Sprint(of, " ", since.Unix())] = decimal.Sum(decimal.Zero, slices.Collect(maps.Values(series[of]))...).String()
	}
	return levels
}

// byTime keeps rows with the same time in the order in which they were recorded.
func byTime(rows []row) []row {
	return slices.SortedStableFunc(slices.Values(rows), func(a, b row) int { return a.at.Compare(b.at) })
}

func total(aggregate string, rows []row) (sum decimal.Decimal) {
	switch aggregate {
	case "sum":
		for _, r := range rows {
			sum = sum.Add(r.value)
		}
	case "count":
		for _, r := range rows {
			if r.value.IsNegative() {
				sum = sum.Sub(decimal.NewFromInt(1))
			} else {
				sum = sum.Add(decimal.NewFromInt(1))
			}
		}
	case "max":
		return slices.MaxFunc(rows, func(a, b row) int { return a.value.Cmp(b.value) }).value
	case "last":
		return byTime(rows)[len(rows)-1].value
	case "unique":
		keys := map[string]bool{}
		for _, r := range rows {
			if r.key != "" {
				keys[r.key] = true
			}
		}
		return decimal.NewFromInt(int64(len(keys)))
	}
	return sum
}

// difference describes where two maps differ, "" if they are equal.
func difference(want, got map[string]string) string {
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got[key] != want[key] {
			lines = append(lines, fmt.Sprintf("%s: want %s, got %q", key, want[key], got[key]))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		if _, ok := want[key]; !ok {
			lines = append(lines, fmt.Sprintf("%s: want nothing, got %s", key, got[key]))
		}
	}
	if n := len(lines); n > 10 {
		lines = append(lines[:10], fmt.Sprintf("… %d in all", n))
	}
	return strings.Join(lines, "\n")
}
