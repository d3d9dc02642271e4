package propose

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// This file points out columns that may decide which rows are billed, such as has_started. Only the application knows
// whether they do, so weir shows what is at stake and guesses nothing.

var (
	// flagName is a number that is 0 or 1.
	flagName = regexp.MustCompile(`^(is|has|was)_`)
	// undoneName is a time that is set if a row was undone.
	undoneName = regexp.MustCompile(`^(refunded|cancell?ed|voided|failed|errored|reverted|reversed|waived|rejected)_(at|on)$`)
	// freeName is a flag that is true for the rows that may be free.
	freeName = regexp.MustCompile(`refund|cancel|void|fail|error|revert|waive|reject|test|free|trial|internal|demo|` +
		`sandbox|dry_run|cache|retry|skip|abort|timed_out|spam|exempt|byok|own_key|duplicate|preview|draft`)
	// paidName is a flag that is true for the rows that may be the only billed ones.
	paidName = regexp.MustCompile(`start|succe|complet|finish|deliver|sent|paid|bill|charg|meter|live|prod|valid|^ok$`)
	// payerFlagName is a flag of a tenant that may say whether it pays.
	payerFlagName = regexp.MustCompile(`(^|_)((un|non)?(bill|charg|invoic|meter|paid|paying)|exempt|waive|sponsor|` +
		`(free|trial|internal|test|demo|sandbox|comped|complimentary)(_|$))`)
)

// mostValuesShown limits the values of a status that a note lists.
const mostValuesShown = 6

// split is the tried rows of customers that have one value in a column.
type split struct {
	Place  int // of the column, from 1
	Value  *string
	Rows   int64
	Amount string // of the first meter
}

// decidingColumns returns the flags and statuses that the proposal's SQL doesn't read.
func (p *Proposal) decidingColumns() (found []*column) {
	var read strings.Builder
	read.WriteString(p.Where + " " + p.Final + " " + p.Until + " " + p.At)
	for _, m := range p.Meters {
		read.WriteString(" " + m.Value)
	}
	for _, col := range p.table.Columns {
		isStatus := !col.isTime() && !strings.HasPrefix(col.Kind, "json") && outcomeName.MatchString(col.words)
		if (col.isFlag() || isStatus || col.isUndoing()) && !col.occursIn(read.String()) {
			found = append(found, col)
		}
	}
	return found
}

func (c *column) isFlag() bool {
	return c.Kind == "boolean" || c.Kind == "number" && flagName.MatchString(c.words)
}

// isUndoing reports whether a column is NULL unless something has gone wrong, as refunded_at or error_message.
func (c *column) isUndoing() bool {
	isError := c.Kind == "text" && len(c.Labels) == 0 && strings.Contains(c.words, "error")
	return c.Nullable && (isError || c.isTime() && undoneName.MatchString(c.words))
}

// occursIn reports whether SQL names the column.
func (c *column) occursIn(sql string) bool {
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(c.Name) + `(\W|$)`).MatchString(sql)
}

// flagSQL returns the value by which a trial divides the rows. It never shows the text of an error.
func (c *column) flagSQL() string {
	if c.isUndoing() {
		return "CASE WHEN " + c.SQL + " IS NOT NULL THEN 'set' END"
	}
	return "left(" + c.SQL + "::text, 40)"
}

// likelyCondition returns the condition for the rows that are billed if the column decides, or "" for a status.
func (c *column) likelyCondition() string {
	free := freeName.MatchString(c.words)
	switch {
	case c.isUndoing():
		return c.SQL + " IS NULL"
	case c.Kind == "boolean" && free:
		return c.SQL + " IS NOT TRUE"
	case c.Kind == "boolean":
		return c.SQL
	case c.isFlag() && free:
		return "coalesce(" + c.SQL + ", 0) = 0"
	case c.isFlag():
		return c.SQL + " = 1"
	}
	return ""
}

// noteDecidingColumns gives a note to each column that divides the billed rows, or whose name suggests that it will.
func (p *Proposal) noteDecidingColumns(deciding []*column, splits []split) {
	var others []string
	for i, col := range deciding {
		values := slices.DeleteFunc(slices.Clone(splits), func(s split) bool { return s.Place != i+1 })
		suggestive := !col.isFlag() || freeName.MatchString(col.words) || paidName.MatchString(col.words)
		switch {
		case len(values) > 1:
			p.Note("Rows are billed whatever their %s is: %s. %s", col.Name, p.describeSplits(values), p.howToLeaveOut(col))
		case suggestive:
			p.Note("Rows are billed whatever their %s is. %s", col.Name, p.howToLeaveOut(col))
		default:
			others = append(others, col.Name)
		}
	}
	if len(others) > 0 {
		p.Note("Rows are billed whether or not these columns are true: %s. To leave some out, use --where.",
			strings.Join(others, ", "))
	}
}

// notePayerFlags names the flags of tenants and customers that may say who pays.
func (p *Proposal) notePayerFlags() {
	for _, t := range p.payerTables {
		for _, col := range t.Columns {
			if t != p.table && col.isFlag() && payerFlagName.MatchString(col.words) && !col.occursIn(p.Where) {
				p.Note("Tenants are billed whatever %s is. If that column marks free tenants, "+
					"make usage.customers_query return a column named paying, which is false for those tenants: "+
					"see docs/billing/customers.md.", col.fullName())
			}
		}
	}
}

// describeSplits says, for example, "true has 294 of cents (7 rows), false has 125 of cents (3 rows)".
func (p *Proposal) describeSplits(values []split) string {
	meter := p.Meters[0]
	addsUp := p.AggregateOf(meter) == "sum" || p.AggregateOf(meter) == timeWeighted
	var parts []string
	for _, s := range values[:min(len(values), mostValuesShown)] {
		value := "NULL"
		if s.Value != nil {
			value = *s.Value
		}
		share := units.Plural(s.Rows, "row")
		if addsUp {
			share = fmt.Sprintf("%s %s (%s)", units.Thousands(s.Amount), meter.Name, share)
		}
		parts = append(parts, share+" with "+value)
	}
	if len(values) > mostValuesShown {
		parts = append(parts, "and more")
	}
	return strings.Join(parts, ", ")
}

func (p *Proposal) howToLeaveOut(col *column) string {
	condition := col.likelyCondition()
	if condition == "" {
		return "To leave some out, use --where."
	}
	if p.Where != "" {
		condition = "(" + p.Where + ") AND " + condition
	}
	return "If some are free, write a condition such as --where " + sanitize.Argument(condition) + "."
}
