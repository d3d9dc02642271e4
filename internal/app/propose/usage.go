package propose

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These match the names of tables and columns, as words returns them.
var (
	usageTable = regexp.MustCompile(`usage|meter|consumption`)
	eventTable = regexp.MustCompile(`(request|event|call|log|message|generation|completion|run|job|build|render|` +
		`email|deliver(y|ie)|quer(y|ie)|execution|invocation|view|scan|transcription|conversion|record)s?$`)
	otherTable = regexp.MustCompile(`^(django|auth|djstripe|stripe|pay|active_storage|solid|good|delayed)_|` +
		`migration|audit|webhook|session|invoice|payment|subscription|plan|price|limit|quota|balance`)

	quantityName = regexp.MustCompile(`(^|_)(tokens|token_count|bytes|[kmg]b|seconds|secs|minutes|hours|credits|` +
		`quantity|qty|units|characters|chars|words|pages|segments|images|requests|calls|seats)(_|$)`)
	maybeQuantity = regexp.MustCompile(
		`(^|_)(amount|value|count|usage|cost|(compute|billed|billable|cpu|gpu)_\w+)(_|$)`)
	noQuantity = regexp.MustCompile(`_id$|(^|_)(max|min|limit|quota|per|price|latency|retry|retries|attempts?|` +
		`errors?|remaining|balance|included|timeout|response_time)(_|$)`)
	unnamedQuantity = regexp.MustCompile(`^(quantity|qty|amount|value|count|units|usage)$`)
	meterName       = regexp.MustCompile(`^((meter|metric|feature|event|usage|resource)(_name|_type|_key)?|kind|type)$`)

	endName      = regexp.MustCompile(`^(ended|finished|completed|stopped)(_at|_on)?$|^end_time$`)
	startName    = regexp.MustCompile(`^start(ed|s)?(_at|_on|_time)?$`)
	eventTime    = regexp.MustCompile(`^(occurred|happened|used|recorded|requested|event)_|^(timestamp|time|ts|at)$`)
	creationTime = regexp.MustCompile(`creat|insert|start|sent`)
	otherTime    = regexp.MustCompile(`delet|purg|archiv|revok|cancel|expir|updat|modif`)
	anyName      = regexp.MustCompile(``)
	totalsName   = regexp.MustCompile(`hourly|daily|monthly|summar|counter|rollup|aggregat|cumulat|stats$`)
	periodName   = regexp.MustCompile(`^(date|day|month|(billing_)?period(_start)?)$`)
	updateName   = regexp.MustCompile(`updated|modified`)
	billableName = regexp.MustCompile(`^(is_)?billable$`)
	outcomeName  = regexp.MustCompile(`status|^state$|succe|error|failed|(^|_)test`)
)

// usageScore says how much a table looks like one with a row for each use. Below 1, it doesn't.
func (t *table) usageScore(r route) (score float64) {
	name := t.noun()
	if t.time() == nil && !t.keepsTotals() || groupName.MatchString(name) || personName.MatchString(name) {
		return 0
	}
	if usageTable.MatchString(name) {
		score += 5
	} else if eventTable.MatchString(name) {
		score += 2
	}
	if len(t.numbers(quantityName)) > 0 {
		score += 4
	} else if len(t.numbers(maybeQuantity)) > 0 {
		score++
	}
	if otherTable.MatchString(name) || t.keepsTotals() {
		score -= 6
	}
	if score > 0 && r.customer != nil {
		score += 4
	}
	return score + math.Log10(1+t.Rows)/10
}

// keepsTotals reports whether the application seems to add to a table's rows.
func (t *table) keepsTotals() bool {
	return totalsName.MatchString(words(t.Name)) ||
		t.find("", periodName) != nil && (t.time() == nil || t.find("timestamp", updateName) != nil)
}

// time returns the column that says when a row's usage happened, or nil.
func (t *table) time() *column {
	other := first(t.matching("timestamp", anyName), func(c *column) bool {
		return !otherTime.MatchString(words(c.Name))
	})
	return cmp.Or(t.find("timestamp", endName, eventTime, creationTime), other)
}

func (t *table) numbers(name *regexp.Regexp) []*column {
	return slices.DeleteFunc(t.matching("number", name), func(c *column) bool {
		return c.Primary || c.refers != nil || c.Name == "id" || noQuantity.MatchString(words(c.Name))
	})
}

// quantities returns the columns that are likely to be billed: either a total, or its several parts.
func (t *table) quantities() []*column {
	found := t.numbers(quantityName)
	if len(found) == 0 {
		found = t.numbers(maybeQuantity)
	}
	repeated := map[*column]bool{}
	for _, c := range found {
		unit := strings.TrimSuffix(strings.TrimPrefix(words(c.Name), "total_"), "_total")
		parts := slices.DeleteFunc(slices.Clone(found), func(other *column) bool {
			return other == c || !strings.Contains(words(other.Name), unit)
		})
		if len(parts) > 1 {
			repeated[c] = true
		} else if len(parts) == 1 && unit != words(c.Name) {
			repeated[parts[0]] = true
		}
	}
	return slices.DeleteFunc(found, func(c *column) bool { return repeated[c] })
}

// Meter is a meter's name, and the SQL of its value.
type Meter struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

const maxKinds = 20

// meters guesses a table's meters, and prefers those that the provider has. It also returns the column that says which
// of them a row has, or nil.
func (c catalog) meters(ctx context.Context, t *table, existing []string) (found []Meter, kind *column) {
	rows := Meter{Name: t.noun(), Value: "1"}
	if _, model, ok := strings.Cut(rows.Name, "_"); ok && c.table("django_migrations") != nil {
		rows.Name = model
	}
	for _, col := range t.quantities() {
		found = append(found, Meter{Name: words(col.Name), Value: col.SQL})
	}
	switch {
	case len(found) == 0:
		found = []Meter{rows}
	case len(found) == 1 && unnamedQuantity.MatchString(found[0].Name):
		found[0].Name = rows.Name
		if kind = t.find("text", meterName); kind != nil {
			return c.metersOfKinds(ctx, kind, found[0].Value), kind
		}
	}
	candidates := append(slices.Clone(found), rows)
	for _, col := range t.numbers(anyName) {
		candidates = append(candidates, Meter{Name: words(col.Name), Value: col.SQL})
	}
	var known []Meter
	for _, name := range existing {
		if i := slices.IndexFunc(candidates, func(m Meter) bool { return m.Name == words(name) }); i >= 0 {
			known = append(known, Meter{Name: name, Value: candidates[i].Value})
		}
	}
	if len(known) > 0 {
		return known, nil
	}
	return found, nil
}

// metersOfKinds returns a meter for each value of a column, or none if there are too many.
func (c catalog) metersOfKinds(ctx context.Context, kind *column, value string) (found []Meter) {
	kinds := c.sample(ctx, kind.table, "unnest(enum_range("+kind.SQL+"))")
	if len(kinds) == 0 {
		kinds = c.sample(ctx, kind.table, kind.SQL)
	}
	if len(kinds) > maxKinds {
		return nil
	}
	for _, k := range kinds {
		sql := "CASE " + kind.SQL + " WHEN " + literal(k) + " THEN " + value + " END"
		found = append(found, Meter{Name: words(k), Value: sql})
	}
	return found
}

// smallQuantity returns what 10 to 100 typical rows of a meter add up to, or 1 to 10 levels, as a power of ten.
func (c catalog) smallQuantity(ctx context.Context, t *table, m Meter, aggregate string) string {
	var values []float64
	for _, text := range c.sample(ctx, t, m.Value) {
		if v, err := strconv.ParseFloat(text, 64); err == nil && v > 0 && !math.IsInf(v, 0) {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	typical := cmp.Or(append(values[len(values)/2:], 1)...)
	if aggregate == "sum" {
		typical *= 10
	}
	return strconv.FormatFloat(math.Pow10(1+int(math.Floor(math.Log10(typical)))), 'f', -1, 64)
}
