package propose

import (
	"cmp"
	"regexp"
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
	if end != nil && end.Nullable && start.Kind != "date" || eventTable.MatchString(t.noun()) && !t.inKey(start) {
		return false
	}
	return usageTable.MatchString(t.noun()) || totalsName.MatchString(t.noun()) || len(t.numbers(usedName)) > 0
}

func (t *table) timeOrDate(name *regexp.Regexp) *column {
	return cmp.Or(t.find("timestamp", name), t.find("date", name))
}
