package shards

import "time"

// Each meter of raw usage is named after its aggregate.
const (
	sum     = "sum"
	count   = "count"
	last    = "last"
	maximum = "max"
	unique  = "unique"
	own     = "orders" // the meter of the producers' own items
)

var (
	aggregates = []string{sum, count, last, maximum, unique}
	meters     = []string{sum, count, last, maximum, unique, own}
)

// addsUp reports whether a tenant's raw usage of a meter may be in several databases.
func addsUp(meter string) bool { return meter == sum || meter == count }

// period is the length of a billing period.
const period = 24 * time.Hour

// owed returns what the ledger says that a tenant owes for a meter in the period that ends at a time. It doesn't look at where
// a row was written.
func (p *plan) owed(t *tenant, meter string, end time.Time) (total int64) {
	type series struct{ region, key string }
	values, latest, used := map[series]int64{}, map[series]time.Time{}, false
	for _, w := range t.writes {
		within := !w.at.Before(end.Add(-period))
		// A series keeps its level in later periods.
		if w.meter != meter || w.lost || w.repeats || !w.at.Before(end) || !within && meter != last {
			continue
		}
		s := series{key: w.key}
		if used = used || within; p.regions[meter] {
			s.region = w.region
		}
		switch meter {
		case sum, own:
			values[s] += w.value
		case count:
			values[s]++
		case maximum:
			values[s] = max(values[s], w.value)
		case unique:
			values[s] = 1
		case last:
			if !w.at.Before(latest[s]) { // of two with the same time, the later write holds
				values[s], latest[s] = w.value, w.at
			}
		}
	}
	if !used {
		return 0
	}
	for _, v := range values {
		total += v
	}
	return total
}
