package lane

import (
	"context"
	"maps"
	"slices"
)

// Meters returns what looks up an event's meter at the provider. Those that have become comparable are no longer left
// out.
func (l *Lane) Meters(ctx context.Context) (func(event string) (m Meter, known bool), error) {
	byEvent, err := l.Config.Records.MetersByEvent(ctx)
	if err != nil {
		return nil, err
	}
	of := func(event string) (Meter, bool) {
		m, known := byEvent[event]
		if matcher, ok := l.Config.Records.(Matcher); ok && !known {
			return matcher.MeterFor(event), true
		}
		return m, known
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.warned, func(meter string, _ bool) bool { m, _ := of(meter); return m.Formula != "" })
	return of, nil
}

// WarnedMeters returns the meters that can't be compared, as far as requests for them have been planned.
func (l *Lane) WarnedMeters() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(l.warned)) // nil would be NULL
}

// warnIncomparable logs once that a meter's items will never be confirmed.
func (l *Lane) warnIncomparable(meter string, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.warned[meter] {
		return
	}
	l.warned[meter] = true
	why := "the provider has no such meter"
	if known {
		why = "its sums don't add up the events: it pre-aggregates them, or has a formula or filters that weir can't follow"
	}
	l.Config.Logger.Warn("reconcile: items on this meter can't be confirmed", "meter", meter, "why", why)
}

// Comparable returns the requests whose meters can be compared, each with its meter. It counts the others by meter.
func (l *Lane) Comparable(ctx context.Context, requests []Request) ([]Response, map[string]int, error) {
	if len(requests) == 0 {
		return nil, nil, nil
	}
	meterOf, err := l.MetersPatiently(ctx)
	if err != nil {
		return nil, nil, err
	}
	var found []Response
	others := map[string]int{}
	for _, q := range requests {
		if m, known := meterOf(q.Meter); m.Formula != "" {
			found = append(found, Response{Request: q, Meter: m})
		} else {
			l.warnIncomparable(q.Meter, known)
			others[q.Meter]++
		}
	}
	return found, others, nil
}
