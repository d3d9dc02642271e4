package propose

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/action"
)

var (
	// creditKind is a kind of entry that adds to a tenant's credits.
	creditKind = regexp.MustCompile(`purchase|top_?up|grant|bonus|deposit|refund|expir|adjust|promo|^credit$`)
	// levelName is a quantity that a tenant has, and doesn't use up.
	levelName    = regexp.MustCompile(`(^|_)(seats|storage|members)(_|$)`)
	creditsTable = regexp.MustCompile(`ledger|transaction|credit|wallet`)
)

const maxMeterOptions = 9

func (p *Proposal) findMeters(ctx context.Context, c catalog) error {
	if billable := p.table.find("boolean", billableName); billable != nil {
		p.Where = cmp.Or(p.Where, billable.SQL)
	}
	for i, m := range p.Meters {
		p.Meters[i].Value = p.table.sqlOf(m.Value)
		if aggregate := p.AggregateOf(m); aggregate != "sum" && p.Until == "" && m.Value == "1" {
			return action.Inputf("a meter has the value 1 in every row, so its aggregate %q is always 1. %s",
				aggregate, forLevels)
		}
	}
	if len(p.Meters) > 0 {
		return nil
	}
	if p.Until != "" {
		p.guessHours()
	} else if err := p.guessMeters(ctx, c); err != nil {
		return err
	}
	slices.SortFunc(p.Meters, func(a, b Meter) int { return cmp.Compare(a.Name, b.Name) })
	p.noteUnbilledNumbers()
	return nil
}

func (p *Proposal) noteUnbilledNumbers() {
	var unused []string
	for _, col := range p.table.numbers(anyName) {
		used := slices.ContainsFunc(p.Meters, func(m Meter) bool { return strings.Contains(m.Value, col.SQL) })
		if !used && !outcomeName.MatchString(col.words) {
			unused = append(unused, col.Name)
		}
	}
	if len(unused) > 0 {
		p.Note("No meter bills these columns: %s. To choose the meters yourself, give one --meter for each.",
			strings.Join(unused, ", "))
	}
}

// meterChoice is a set of meters that a table may bill.
type meterChoice struct {
	text   string
	meters []Meter
}

// chooseMeters takes the first choice, and asks if there are different ones.
func (p *Proposal) chooseMeters(choices []meterChoice) {
	var offered []meterChoice
	sameValue := func(a, b Meter) bool { return a.Value == b.Value }
	for _, choice := range choices {
		repeats := func(other meterChoice) bool { return slices.EqualFunc(other.meters, choice.meters, sameValue) }
		if !slices.ContainsFunc(offered, repeats) && len(offered) < maxMeterOptions {
			offered = append(offered, choice)
		}
	}
	p.Meters = p.choose("meters", "What do you bill in "+p.Table+"?", offered, func(choice meterChoice) Option {
		answers := Answers{Meters: choice.meters}
		if p.Until != "" { // so that the flags mean the same without the others
			answers.At = p.At
			answers.Until = p.Until
		}
		return option(answers, choice.text)
	}).meters
}

// guessHours finds the meter of rows that run.
func (p *Proposal) guessHours() {
	hours := Meter{Name: singular(p.table.noun()) + "_hours", Value: "1"}
	choices := []meterChoice{{text: "each row's hours", meters: []Meter{hours}}}
	for _, col := range slices.Concat(p.table.numbers(sizeName), p.table.quantities()) {
		sized := Meter{Name: col.words + "_hours", Value: col.SQL}
		choices = append(choices, meterChoice{text: "hours times " + col.Name, meters: []Meter{sized}})
	}
	p.chooseMeters(choices)
}

// guessMeters finds the meters of events or counters, and prefers those that the provider has.
func (p *Proposal) guessMeters(ctx context.Context, c catalog) error {
	t := p.table
	rows := Meter{Name: t.noun(), Value: "1"}
	if _, model, ok := strings.Cut(rows.Name, "_"); ok && c.table("django_migrations") != nil {
		rows.Name = model
	}
	quantities := t.quantities()
	if len(quantities) == 0 && p.counters() { // counting the rows would bill 1 for a whole day
		quantities = t.numbers(anyName)
		if len(quantities) == 0 {
			return fmt.Errorf("no column of %s seems to be a counter: give its SQL with --meter NAME=SQL", p.Table)
		}
	}
	quantities = p.withoutLevels(quantities)
	p.noteCredits(quantities)
	if cached := first(quantities, func(c *column) bool { return cacheName.MatchString(c.words) }); cached != nil {
		p.Note("If another column already includes %s, that quantity would be billed twice. In that case, "+
			"subtract it from the other column with --meter NAME=SQL.", cached.Name)
	}
	guess := meterChoice{text: "counts the rows", meters: []Meter{rows}}
	if len(quantities) > 0 {
		guess = sums(quantities...)
	}
	if len(quantities) == 1 && unnamedQuantity.MatchString(quantities[0].words) {
		guess.meters[0].Name = rows.Name
		if kind := t.find("text", meterName); kind != nil && !quantities[0].hasDebits() {
			return p.guessMetersOfKinds(ctx, c, kind, quantities[0])
		}
	}
	p.Meters = knownMeters(slices.Concat(guess.meters, []Meter{rows}, metersOf(t.numbers(anyName))), p.site.Meters)
	if len(p.Meters) > 0 {
		return nil
	}
	choices := []meterChoice{guess}
	if !t.hasClearUnit() {
		for _, group := range byUnit(slices.Concat(quantities, t.numbers(chargeName))) {
			choices = append(choices, sums(group...))
		}
		if !p.counters() {
			choices = append(choices, meterChoice{text: "counts the rows", meters: []Meter{rows}})
		}
		for _, col := range t.numbers(anyName) {
			choices = append(choices, sums(col))
		}
	}
	p.chooseMeters(choices)
	return nil
}

// withoutLevels leaves a column such as storage_bytes out of the sums, unless there is nothing else.
func (p *Proposal) withoutLevels(quantities []*column) []*column {
	isLevel := func(c *column) bool { return levelName.MatchString(c.words) }
	level := first(quantities, isLevel)
	if level == nil || !p.counters() {
		return quantities
	}
	p.Note("%s seems to be a level, such as a current size. As a counter, only its growth would be billed. "+
		"To bill the level itself, see docs/billing/levels.md.", level.Name)
	if others := slices.DeleteFunc(slices.Clone(quantities), isLevel); len(others) > 0 {
		return others
	}
	return quantities
}

// hasClearUnit reports whether a table measures one thing, such as tokens, and has no cost that may be billed instead.
func (t *table) hasClearUnit() bool {
	measures := t.numbers(quantityName)
	return len(measures) > 0 && len(byUnit(append(measures, t.numbers(chargeName)...))) == 1
}

// byUnit groups columns such as input_tokens and output_tokens. A column that names no unit stays alone.
func byUnit(columns []*column) (groups [][]*column) {
	unit := func(c *column) string { return cmp.Or(strings.Trim(quantityName.FindString(c.words), "_"), c.words) }
	for _, col := range columns {
		i := slices.IndexFunc(groups, func(group []*column) bool { return unit(group[0]) == unit(col) })
		if i < 0 {
			groups = append(groups, []*column{col})
		} else if !slices.Contains(groups[i], col) {
			groups[i] = append(groups[i], col)
		}
	}
	return groups
}

func sums(columns ...*column) meterChoice {
	return meterChoice{text: "adds up " + someNames(columns), meters: metersOf(columns)}
}

func metersOf(columns []*column) (meters []Meter) {
	for _, col := range columns {
		m := Meter{Name: col.words, Value: col.SQL}
		if col.hasDebits() {
			m.Value = "greatest(-" + col.SQL + ", 0)"
		}
		meters = append(meters, m)
	}
	return meters
}

// hasDebits reports whether most values of a column are negative, as in a ledger where a use is -5 and a purchase
// 1,000.
func (c *column) hasDebits() bool { return c.negative > c.filled/2 }

// noteCredits warns of a ledger, where not every entry is a use.
func (p *Proposal) noteCredits(quantities []*column) {
	if debits := first(quantities, (*column).hasDebits); debits != nil {
		p.Note("%s is mostly negative, as in a ledger of credits, so only negative values count as usage. "+
			"Rows with a positive value are neither billed nor refunded.", debits.Name)
	} else if creditsTable.MatchString(p.table.noun()) && p.Where == "" && !p.counters() {
		p.Note("If %s also has purchases or grants, leave them out with --where. Usage must have a positive value.", p.Table)
	}
}

// knownMeters returns the candidates that the provider has, under the provider's names.
func knownMeters(candidates []Meter, existing []string) (known []Meter) {
	for _, name := range existing {
		if i := slices.IndexFunc(candidates, func(m Meter) bool { return m.Name == words(name) }); i >= 0 {
			known = append(known, Meter{Name: name, Value: candidates[i].Value})
		}
	}
	return known
}

const maxKinds = 20

// guessMetersOfKinds makes a meter for each value of the column that says what a row measures.
func (p *Proposal) guessMetersOfKinds(ctx context.Context, c catalog, kind, quantity *column) error {
	kinds := slices.Clone(kind.Labels)
	if len(kinds) == 0 {
		kinds = c.sample(ctx, p.table, kind.SQL)
	}
	if creditsTable.MatchString(p.table.noun()) {
		kinds = slices.DeleteFunc(kinds, func(k string) bool { return creditKind.MatchString(words(k)) })
	}
	if len(kinds) == 0 || len(kinds) > maxKinds {
		return fmt.Errorf(`the column %s of %s says what a row measures, but weir can't guess the meters from it: `+
			`give each meter as --meter "NAME=CASE %s WHEN 'KIND' THEN %s END"`, kind.Name, p.Table, kind.SQL, quantity.SQL)
	}
	for _, k := range kinds {
		sql := "CASE " + kind.SQL + " WHEN " + literal(k) + " THEN " + quantity.SQL + " END"
		p.Meters = append(p.Meters, Meter{Name: words(k), Value: sql})
	}
	p.Note("Rows with any other value in the column %s aren't billed until you add a meter for them.", kind.Name)
	return nil
}
