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

// time returns the column that says when a row's usage happened, or nil.
func (t *table) time() *column {
	for _, name := range []*regexp.Regexp{endName, eventTime, creationTime, anyName} {
		for _, col := range t.matching("timestamp", name) {
			// Only an end may be missing, since its row waits for it.
			lacking := col.unused() || col.mostlyNull() && name != endName
			if !lacking && !otherTime.MatchString(col.words) {
				return col
			}
		}
	}
	return t.find("number", epochName)
}

// numbers returns the columns with such a name that may be quantities.
func (t *table) numbers(name *regexp.Regexp) []*column {
	return slices.DeleteFunc(t.matching("number", name), func(c *column) bool {
		isKey := c.Primary || c.refers != nil || c.Name == "id"
		isTime := periodName.MatchString(c.words) || yearName.MatchString(c.words) || epochName.MatchString(c.words)
		return isKey || isTime || noQuantity.MatchString(c.words)
	})
}

// quantities returns the columns that are likely to be billed: either a total, or its several parts.
func (t *table) quantities() []*column {
	found := t.numbers(quantityName)
	if used := t.numbers(usedName); len(used) > 0 && t.hasAllowances() {
		found = used
	}
	if len(found) == 0 {
		found = t.numbers(maybeQuantity)
	}
	repeated := map[*column]bool{}
	for _, c := range found {
		unit := strings.TrimSuffix(strings.TrimPrefix(words(c.Name), "total_"), "_total")
		parts := slices.DeleteFunc(slices.Clone(found), func(other *column) bool {
			// Cached tokens are never all of the input tokens.
			return other == c || cacheName.MatchString(other.words) || !strings.Contains(words(other.Name), unit)
		})
		if len(parts) > 1 {
			repeated[c] = true
		} else if len(parts) == 1 && unit != words(c.Name) {
			repeated[parts[0]] = true
		}
	}
	return slices.DeleteFunc(found, func(c *column) bool { return repeated[c] })
}

// hasAllowances reports whether a table's rows are tenants, or their plans. There, credits is what a tenant may use,
// and only credits_used is usage.
func (t *table) hasAllowances() bool {
	return t.hasTenants() || settingsTable.MatchString(t.noun()) || moneyTable.MatchString(t.noun())
}

// Meter is a meter's name, and the SQL of its value.
type Meter struct {
	Name  string `json:"name"`
	Value string `json:"value"`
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
