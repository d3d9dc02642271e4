package lane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Request asks the provider for the sums of a series, and covers the buckets of its hours.
type Request struct {
	Series
	From, To int64 // Unix seconds
	Oldest   time.Time
	Items    int // that wait in its hours; only Divide counts them
}

// Cover covers some buckets with as few requests as possible. waiting has each bucket's key, and since when it has
// waited. The requests that have waited longest come first.
func Cover(waiting iter.Seq2[Key, time.Time]) []Request {
	type bucket struct {
		hour  int64
		since time.Time
	}
	hours := map[Series][]bucket{}
	for k, since := range waiting {
		hours[SeriesOf(k)] = append(hours[SeriesOf(k)], bucket{k.Hour.Unix(), since})
	}
	var out []Request
	for s, list := range hours {
		slices.SortFunc(list, func(a, b bucket) int { return cmp.Compare(a.hour, b.hour) })
		var current *Request
		for _, b := range list {
			if current == nil || b.hour >= current.From+MaxHours*3600 {
				out = append(out, Request{Series: s, From: b.hour, Oldest: b.since})
				current = &out[len(out)-1]
			}
			current.To = b.hour + 3600
			current.Oldest = ledger.Earlier(current.Oldest, b.since)
		}
	}
	slices.SortFunc(out, OldestFirst)
	return out
}

// KeysIn returns those keys of a map that a request covers, in order.
func KeysIn[V any](m map[Key]V, q Request) (keys []Key) {
	for hour := q.From; hour < q.To; hour += 3600 {
		if _, has := m[q.At(hour)]; has {
			keys = append(keys, q.At(hour))
		}
	}
	return keys
}

// OldestFirst orders requests by how long their items have waited.
func OldestFirst(a, b Request) int {
	return cmp.Or(a.Oldest.Compare(b.Oldest), cmp.Compare(a.Meter, b.Meter), cmp.Compare(a.Customer, b.Customer), cmp.Compare(a.From, b.From))
}

// Response is a request with its meter and, once it has been made, the provider's sums.
type Response struct {
	Request
	Meter Meter
	Details
	Err error // ErrUnknown, wrapped, or nil
}

// Ask makes the requests until budget is used up, and returns how many that took. Requests for meters that can't be compared, or
// that the provider doesn't have, are left out.
func (l *Lane) Ask(ctx context.Context, requests []Request, budget int) (responses []Response, made int, err error) {
	askable, _, err := l.Comparable(ctx, requests)
	for _, q := range askable {
		if made >= budget {
			break
		}
		a := l.ReadPatiently(ctx, q)
		if made += a.Requests; a.Err != nil && !errors.Is(a.Err, ErrUnknown) {
			// Keep the responses so far: they were paid for.
			return responses, made, fmt.Errorf("read the usage of %s on meter %s: %w", q.Customer, q.Series.Meter, a.Err)
		}
		responses = append(responses, a)
	}
	return responses, made, err
}

// Read completes a response with the provider's sums, of all meters that have had its event name.
func (l *Lane) Read(ctx context.Context, a Response) Response {
	if meters := NamesakesFor(provider.KnownNamesakes(ctx, l.Config.Records), a.Request); meters != nil {
		return l.readNamesakes(ctx, a, meters)
	}
	return l.readMeter(ctx, a)
}

// readMeter completes a response with the sums of its meter. That counts as at least one request.
func (l *Lane) readMeter(ctx context.Context, a Response) Response {
	of := SummaryRequest{a.Meter, a.Customer, time.Unix(a.From, 0).UTC(), time.Unix(a.To, 0).UTC()}
	if records, ok := l.Config.Records.(Detailed); ok {
		a.Details, a.Err = records.Details(ctx, of)
	} else {
		a.Sums, a.Err = l.Config.Records.Summaries(ctx, of)
	}
	a.Requests = max(a.Requests, 1)
	l.Metrics.Requests.Add(float64(a.Requests))
	return a
}
