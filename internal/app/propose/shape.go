package propose

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// findShape chooses between events, counters, and rows that run from a start to an end. The flags may say which, and so
// does an entry that the table has already.
func (p *Proposal) findShape(ctx context.Context, c catalog) {
	if p.Day+p.PeriodStart != "" {
		p.Rows = cmp.Or(p.Rows, "counters")
	}
	old, exists := p.site.Followed[p.entryName()]
	start, end := p.table.span()
	mayRun := !exists && p.Rows+p.Until+p.Aggregate == "" && !p.table.keepsTotals()
	switch {
	case mayRun && p.table.billsTime(p.Meters) && (p.At == "" || p.table.column(p.At) == start):
		p.Until = end.Name
	case mayRun && p.table.runs() && p.At == "": // --since rules out counters, but not rows that run
		p.guessShape(ctx, c)
	case p.Rows+p.At+p.Until+p.Since+p.Aggregate != "":
		p.noteOtherShape(ctx, c)
	case exists && old.Relation(p.entryName()) == p.TableSQL:
		p.setShape(Answers{Rows: old.Rows, At: old.At, Until: old.Until,
			Day: old.Day, PeriodStart: old.PeriodStart, PeriodEnd: old.PeriodEnd})
	default:
		p.guessShape(ctx, c)
	}
	if p.Until != "" && start != nil {
		p.At = cmp.Or(p.At, start.Name)
	}
	if p.Until == "" && !p.counters() && end != nil && p.table.find("timestamp", startName) != nil {
		p.Note("Each row is billed in a single billing period, even if it lasts into the next one. "+
			"To split its hours between the periods, write --until %s --meter hours=1.",
			sanitize.Argument(end.Name))
	}
	if p.Rows == "counters" && p.Day+p.PeriodStart == "" {
		p.noteNoPeriod(ctx, c)
	}
}

func (a Answers) counters() bool { return strings.HasSuffix(a.Rows, "counters") }

func (p *Proposal) setShape(shape Answers) {
	p.Rows = shape.Rows
	p.At = shape.At
	p.Until = shape.Until
	p.Day = shape.Day
	p.PeriodStart = shape.PeriodStart
	p.PeriodEnd = shape.PeriodEnd
}

// noteOtherShape warns if the flags take counters for events, since what existing rows gain would never be billed.
func (p *Proposal) noteOtherShape(ctx context.Context, c catalog) {
	if p.table.keepsTotals() && !p.counters() && !c.repeatsPeriods(ctx, p.table) {
		p.Note("%s seems to keep running totals. With these flags, weir treats each row as one event, "+
			"and bills nothing when an existing row's total grows. To bill that growth, write %s, without --at, "+
			"--since and --aggregate.", p.Table, c.period(ctx, p.table).flags())
	}
}

func (p *Proposal) guessShape(ctx context.Context, c catalog) {
	chosen := p.choose("rows", "What is a row of "+p.Table+"?", c.shapes(ctx, p.table, p.Meters), func(shape Answers) Option {
		return option(shape, describeShape(shape))
	})
	if chosen.Rows != "events" { // which is the default
		p.setShape(chosen)
	}
	if end := p.table.periodEnd(); p.PeriodEnd != "" && end != nil && end.Kind == "date" {
		p.Note("weir assumes that a period ends at 00:00 on the date %s, so that day is outside the period. "+
			"If that is wrong, correct --period-end.", p.PeriodEnd)
	}
}

func describeShape(shape Answers) string {
	switch {
	case shape.Until != "":
		return "something with a start and an end, which is billed by the hour"
	case shape.Day != "":
		return "a day's total, which grows"
	case shape.PeriodStart != "":
		return "a period's total, which grows"
	case shape.Rows == "counters":
		return "a total that grows; if it falls to 0, weir asks you why"
	case shape.Rows == "restarting_counters":
		return "a total that falls only when it starts again from 0"
	case shape.Rows == "lifetime_counters":
		return "a total that is never reset, so each fall is a refund"
	}
	return "one usage event"
}

// shapes returns what a table's rows may be, the likeliest first. meters are those that the flags give.
func (c catalog) shapes(ctx context.Context, t *table, meters []Meter) []Answers {
	events := Answers{Rows: "events"}
	if t.keepsTotals() {
		totals := c.counterShapes(ctx, t)
		switch {
		case t.time() == nil || t.hasCounterKey() || t.hasTenants():
			return totals
		case !t.oftenUpdated() && (t.isLog() || c.repeatsPeriods(ctx, t)):
			return append([]Answers{events}, totals...)
		}
		return append(totals, events)
	}
	if start, end := t.span(); start != nil && end != nil && !t.Partitioned {
		running := Answers{At: start.Name, Until: end.Name}
		long := c.mostly(ctx, t, fmt.Sprintf("%s > %s + '1 hour'", end.SQL, start.SQL))
		switch {
		case t.runs() && t.billsSizes(meters) && long && resourceTable.MatchString(t.noun()):
			return []Answers{running}
		case t.billsSizes(meters) && (t.runs() || long && !t.measuresUse()):
			return []Answers{running, events}
		case t.runs() || long:
			return []Answers{events, running}
		}
	}
	// A row with a status is updated as its work goes on, and is still one use.
	if len(t.quantities()) > 0 && t.oftenUpdated() && t.find("", outcomeName) == nil {
		totals := Answers{Rows: "counters"}
		if t.time() != nil && (t.hasEventID() || eventTable.MatchString(t.noun())) {
			return []Answers{events, totals}
		}
		return []Answers{totals, events}
	}
	// credits_used beside credits_limit is a running total, whatever else the table has.
	if len(t.numbers(usedName)) > 0 && t.find("number", capName) != nil && !t.hasEventID() && !t.isLog() {
		return append(c.counterShapes(ctx, t), events)
	}
	return []Answers{events}
}

// isLog reports whether a table's names suggest that each row is written once.
func (t *table) isLog() bool {
	return logTable.MatchString(t.noun()) && !totalsName.MatchString(t.noun()) && t.find("timestamp", updateName) == nil
}

// counterShapes returns the kinds of counter that a table may have, the likeliest first.
func (c catalog) counterShapes(ctx context.Context, t *table) []Answers {
	plain := c.period(ctx, t)
	if plain.Day+plain.PeriodStart != "" || t.inKey(t.periodColumn()) {
		return []Answers{plain}
	}
	restarting := Answers{Rows: "restarting_counters"}
	lifetime := Answers{Rows: "lifetime_counters"}
	switch {
	case t.find("", resetName) != nil:
		return []Answers{restarting, plain, lifetime}
	case lifetimeName.MatchString(t.noun()) || len(t.numbers(lifetimeName)) > 0:
		return []Answers{lifetime, plain, restarting}
	}
	return []Answers{plain, restarting, lifetime}
}

// keepsTotals reports whether a table's names and keys suggest that the application adds to its rows.
func (t *table) keepsTotals() bool {
	switch {
	case len(t.numbers(anyName)) == 0:
		return false
	case t.hasCounterKey(), totalsName.MatchString(t.noun()):
		return true
	case t.hasAllowances():
		return len(t.numbers(usedName)) > 0
	case t.periodColumn() != nil:
		return t.time() == nil || !t.hasEventID()
	}
	return t.find("timestamp", resetName) != nil || t.time() == nil && t.find("timestamp", updateName) != nil
}

// hasCounterKey reports whether a unique key leaves no room for a row for each use. (team_id, day) and (team_id,
// feature) are such keys. (team_id, request_id) isn't, and nor is (id, day), which a table of events needs to be
// partitioned.
func (t *table) hasCounterKey() bool {
	period := t.periodColumn()
	for _, key := range t.Keys {
		var dated, owned, single, other bool
		for _, name := range key {
			col := t.column(name)
			switch {
			case col == period:
				dated = true
			case col.words == "id" || col.words == "uuid" || eventIDName.MatchString(col.words):
				single = true
			case col.namesOwner():
				owned = true
			case col.refers != nil && usageTable.MatchString(t.noun()) && t.find("timestamp", updateName) != nil:
				// It names what is used, as in (team_id, addon_id).
			case !categoryName.MatchString(col.words):
				other = true
			}
		}
		if !single && (dated || owned && !other) {
			return true
		}
	}
	return false
}

// inKey reports whether a column is part of a unique key. It may be nil.
func (t *table) inKey(col *column) bool {
	return col != nil && slices.ContainsFunc(t.Keys, func(key []string) bool { return slices.Contains(key, col.Name) })
}

func (t *table) hasEventID() bool { return t.find("", eventIDName) != nil }

// namesOwner reports whether a column names a tenant, or something lasting that a tenant has.
func (c *column) namesOwner() bool {
	return c.namesTenant() || holderName.MatchString(c.words) || c.refers != nil && c.refers.table.hasTenants()
}

// repeatsPeriods reports whether the sample has several rows for the same owner, category and period. Then the rows are
// likely to be events that name their period.
func (c catalog) repeatsPeriods(ctx context.Context, t *table) bool {
	period := t.periodColumn()
	if period == nil || t.hasCounterKey() {
		return false
	}
	var key []string
	for _, col := range t.Columns {
		if col == period || col.refers != nil || col.namesOwner() || categoryName.MatchString(col.words) {
			key = append(key, col.SQL)
		}
	}
	const query = `SELECT count(*) >= 2 * count(DISTINCT v) AND count(*) > 0 FROM sampled`
	var repeats bool
	err := c.readSample(ctx, t, "ROW("+strings.Join(key, ", ")+")::text AS v", query, &repeats)
	return err == nil && repeats
}

// span returns the columns that say when a row began and ended. Each may be nil.
func (t *table) span() (start, end *column) {
	start = t.find("timestamp", startName)
	end = t.find("timestamp", endName, stopName)
	if resourceTable.MatchString(t.noun()) {
		end = cmp.Or(end, t.find("timestamp", removedName))
	} else if start == nil { // created_at and completed_at are the times of a task
		end = t.find("timestamp", stopName)
	}
	return cmp.Or(start, t.find("timestamp", creationTime)), end
}

// runs reports whether a table's names suggest rows that are billed for their time.
func (t *table) runs() bool {
	start, end := t.span()
	if start == nil || end == nil || t.measuresUse() {
		return false
	}
	isTask := eventTable.MatchString(t.noun()) || strings.HasPrefix(end.words, "completed") ||
		strings.HasPrefix(end.words, "finished")
	return resourceTable.MatchString(t.noun()) || !isTask
}

// billsTime reports whether meters such as cpu_hours=cpu ask for the time for which rows run: each is named after a unit
// of time, and its value is 1 or a size that has no time in it.
func (t *table) billsTime(meters []Meter) bool {
	start, end := t.span()
	if start == nil || end == nil || t.Partitioned || len(meters) == 0 {
		return false
	}
	for _, m := range meters {
		hasTime := slices.ContainsFunc(t.Columns, func(c *column) bool {
			isDuration := c.isTime() || c.Kind == "other" || durationName.MatchString(c.words)
			return isDuration && c.occursIn(m.Value)
		})
		if hasTime || timeUnit(m.Name) == 0 {
			return false
		}
	}
	return true
}

// billsSizes reports whether each meter's value is a column such as cpu or memory_gb. Without meters, it holds.
func (t *table) billsSizes(meters []Meter) bool {
	return !slices.ContainsFunc(meters, func(m Meter) bool {
		col := t.column(m.Value)
		return col == nil || !sizeName.MatchString(col.words)
	})
}

// measuresUse reports whether a table has a quantity such as tokens, rather than only sizes such as memory_gb.
func (t *table) measuresUse() bool {
	return slices.ContainsFunc(t.numbers(quantityName), func(c *column) bool { return !sizeName.MatchString(c.words) })
}
