package lane

// This file divides requests into portions whose items fit into memory.

// requestsAtOnce limits the buckets of a portion, and the time that it takes.
const requestsAtOnce = 200

// Divide counts the items of a request, and makes several of one that has too many. A series with an item in each
// second fits into one request. A customer with many such series needs more.
func (l *Lane) Divide(q Request, itemsIn func(hour int64) int) (parts []Request) {
	most := 2 * l.Config.MaxItems
	if len(l.Config.Databases) > 1 { // each item also holds what finds its twins
		most = l.Config.MaxItems
	}
	q.Items = 0
	for hour := q.From; hour < q.To; hour += 3600 {
		n := itemsIn(hour)
		if n > 0 && q.Items > 0 && q.Items+n > most {
			part := q
			part.To = hour
			parts = append(parts, part)
			q.From = hour
			q.Items = 0
		}
		q.Items += n
	}
	return append(parts, q)
}

// NextPortion takes as many of some divided requests as a budget and MaxItems allow, but at least one.
func (l *Lane) NextPortion(requests []Request, budget int) (portion, rest []Request) {
	n := 1
	held := requests[0].Items
	for n < min(len(requests), budget, requestsAtOnce) && held+requests[n].Items <= l.Config.MaxItems {
		held += requests[n].Items
		n++
	}
	return requests[:n], requests[n:]
}

// PortionSize is how many items one statement reads or changes.
const PortionSize = 1000

// HourlyItems has how many items of a series wait, by the hour in Unix seconds.
type HourlyItems map[int64]int

// In returns how many items wait in an hour.
func (h HourlyItems) In(hour int64) int { return h[hour] }
