package propose

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// periodColumn returns the column that names a row's day or period, or says when that begins. It may be nil.
func (t *table) periodColumn() *column {
	var best *column
	var most int
	for _, col := range t.Columns {
		named := periodStartName.MatchString(col.words) || periodName.MatchString(col.words)
		keyed := t.inKey(col)
		var points int
		switch {
		case col.isTime() && named:
			points = 3
		case col.isTime() && fromName.MatchString(col.words) && t.isOfPeriods(col):
			points = 2
		case keyed && (col.Kind == "date" || col.isTime() && totalsName.MatchString(t.noun())):
			points = 2
		case col.words == "bucket" && !keyed: // it may hold files
			continue
		case named && (col.Kind == "text" || col.Kind == "number"):
			points = 1
		default:
			continue
		}
		if keyed {
			points += 3
		}
		if points > most && !periodEndName.MatchString(col.words) && !toName.MatchString(col.words) {
			best = col
			most = points
		}
	}
	return best
}

// isOfPeriods reports whether a column such as start_time begins a period, rather than a call or a machine's run. A
// period's end is known from the start.
func (t *table) isOfPeriods(start *column) bool {
	end := t.timeOrDate(toName)
	endsLater := end != nil && end.Nullable && start.Kind != "date" && !strings.HasPrefix(end.words, "valid_")
	if endsLater || eventTable.MatchString(t.noun()) && !t.inKey(start) {
		return false
	}
	return usageTable.MatchString(t.noun()) || totalsName.MatchString(t.noun()) || len(t.numbers(usedName)) > 0
}

// periodEnd returns the column that says when a row's period ends, or nil.
func (t *table) periodEnd() *column { return cmp.Or(t.timeOrDate(periodEndName), t.timeOrDate(toName)) }

func (t *table) timeOrDate(name *regexp.Regexp) *column {
	return cmp.Or(t.find("timestamp", name), t.find("date", name))
}

// period returns the answers for a table of counters. They have a day or a period only if both its ends are known: with
// an end that is too early, weir would date usage in the past.
func (c catalog) period(ctx context.Context, t *table) Answers {
	a := Answers{Rows: "counters"}
	col := t.periodColumn()
	if col == nil || col.mostlyNull() {
		return a
	}
	if end := t.periodEnd(); end != nil && col.isTime() {
		a.PeriodStart = col.SQL
		a.PeriodEnd = c.exclusiveEnd(ctx, col, end)
		return a
	}
	if length := t.find("text", lengthName); length != nil && length != col {
		return a
	}
	start, unit := c.startAndUnit(ctx, col)
	switch {
	case unit == "":
	case unit == "day" && col.Kind == "timestamp" && c.mostly(ctx, t, start+"::time = '00:00'"):
		a.Day = start + "::date"
	case unit == "day" && col.Kind != "timestamp" && col.Kind != "timestamptz":
		a.Day = start
	default: // also a day that is given as its midnight, in whatever zone
		a.PeriodStart = start
		a.PeriodEnd = start + " + interval '1 " + unit + "'"
	}
	return a
}

// exclusiveEnd returns the SQL of the first moment after a period. March may be written as ending on the 31st, or on
// 1 April. Where the rows don't show which, a date is taken as the last day.
func (c catalog) exclusiveEnd(ctx context.Context, start, end *column) string {
	const wholeSQL = `(%[2]s IN (%[1]s + interval '1 month', %[1]s + interval '1 year', %[1]s + interval '1 week',
		%[1]s + interval '1 day'))`
	next := end.SQL + " + interval '1 day'"
	switch {
	case c.mostly(ctx, start.table, fmt.Sprintf(wholeSQL, start.SQL, end.SQL)):
		return end.SQL
	case end.Kind == "date":
		return end.SQL + " + 1"
	case c.mostly(ctx, start.table, fmt.Sprintf(wholeSQL, start.SQL, next)+" AND "+end.SQL+"::time = '00:00'"):
		return next
	}
	return end.SQL
}

// startAndUnit returns the SQL of the start of the period that a column names, and whether that is an hour, day, week
// or month. The unit is "" if it isn't known.
func (c catalog) startAndUnit(ctx context.Context, col *column) (start, unit string) {
	t := col.table
	written := func(pattern string) bool { return c.mostly(ctx, t, col.SQL+"::text ~ '^"+pattern+"$'") }
	year := t.find("number", yearName)
	switch {
	case col.isTime():
		return col.SQL, c.unit(ctx, col, col.SQL)
	case col.Kind == "number" && year != nil && unitName.FindString(col.words) == "month":
		if t.find("number", dayName) != nil || slices.Contains(c.sample(ctx, t, col.SQL), "0") { // JavaScript's January
			return "", ""
		}
		return fmt.Sprintf("make_date(%s::int, %s::int, 1)", year.SQL, col.SQL), "month"
	case written("[0-9]{4}-[0-9]{2}-[0-9]{2}"):
		start = col.SQL + "::date"
		return start, c.unit(ctx, col, start)
	case unitName.FindString(col.words+" "+t.noun()) == "week": // 2026-03 is no month there
		return "", ""
	case written("[0-9]{4}-[0-9]{2}"):
		return "to_date(" + col.SQL + ", 'YYYY-MM')", "month"
	case written("20[0-9]{2}[01][0-9]"):
		return "to_date(" + col.SQL + "::text, 'YYYYMM')", "month"
	}
	return "", ""
}

// unit returns the length of the periods that begin at start, which is SQL on a column, or "".
func (c catalog) unit(ctx context.Context, col *column, start string) string {
	t := col.table
	if c.mostly(ctx, t, "extract(second FROM "+start+"::timestamp) <> 0") { // no period begins at 10:41:07
		return ""
	}
	named := unitName.FindString(col.words + " " + t.noun())
	if named == "daily" || t.find("number", hourName) != nil {
		return "day"
	}
	if named != "" {
		return named
	}
	days := c.sample(ctx, t, start+"::date")
	onlyFirsts := !slices.ContainsFunc(days, func(day string) bool { return !strings.HasSuffix(day, "-01") })
	switch {
	case len(days) > 1 && onlyFirsts:
		return "month"
	case periodStartName.MatchString(col.words), fromName.MatchString(col.words), resetName.MatchString(col.words):
		return ""
	case strings.Contains(col.words, "date"), strings.HasSuffix(col.words, "_on"):
		return "day"
	}
	return ""
}

// noteNoPeriod says what counters lack if the table has periods, but the answers don't.
func (p *Proposal) noteNoPeriod(ctx context.Context, c catalog) {
	col := p.table.periodColumn()
	if col == nil {
		return
	}
	guess := c.period(ctx, p.table)
	guess.Rows = ""
	p.Note("%s seems to name a row's day or period. To have late changes and refunds billed in that day or period, add %s.",
		col.Name, cmp.Or(guess.flags(), "its SQL as --day, or as --period-start and --period-end"))
}
