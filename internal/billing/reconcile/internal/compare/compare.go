package compare

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// Plan covers the buckets with as few requests as possible, those that have waited longest first. Buckets in skip get
// no request of their own.
func Plan(buckets map[lane.Key]*Bucket, skip map[lane.Key]bool) []lane.Request {
	return lane.Cover(func(yield func(lane.Key, time.Time) bool) {
		for k, b := range buckets {
			if !skip[k] && !yield(k, b.Oldest) {
				return
			}
		}
	})
}

// Examine compares the buckets that the responses cover with the total of all databases. With foreign, it includes hours in
// which only others have reported usage.
func Examine(ctx context.Context, r *lane.Run, buckets map[lane.Key]*Bucket, responses []lane.Response,
	foreign bool) ([]Comparison, error) {
	if len(responses) == 0 {
		return nil, nil
	}
	covered := map[lane.Key]*Bucket{}
	for _, a := range responses {
		if err := AddConfirmed(ctx, r.Shards, a.Request, Scope{}, buckets); err != nil {
			return nil, err
		}
		for hour := a.From; hour < a.To; hour += 3600 {
			k := a.At(hour)
			if found, there := a.Sums[hour]; buckets[k] != nil || foreign && there {
				covered[k] = BucketAt(buckets, k)
				covered[k].Answer = Answer{formula: a.Meter.Formula, found: found, refusal: a.Err}
			}
		}
		if err := tryOtherMeters(ctx, r, a, covered); err != nil {
			return nil, err
		}
	}
	err := EachDrift(ctx, r.Shards, Scope{Among: covered}, func(d Drift) {
		covered[d.Key].Drifted = true
		covered[d.Key].Concerns(d.In)
	})
	if err != nil {
		return nil, err
	}
	if err := reread(ctx, r.Shards, covered); err != nil {
		return nil, err
	}
	for _, a := range responses {
		if err := deductAliases(ctx, r.Shards, a, covered); err != nil {
			return nil, err
		}
		if err := recount(ctx, r.Shards, a.Request, covered); err != nil {
			return nil, err
		}
	}
	past, err := r.Ledger().Removal(ctx, r.Config.Keep)
	if err != nil {
		return nil, err
	}
	findings := make([]Comparison, 0, len(covered))
	for _, b := range covered {
		f := judge(b, b.formula, b.found)
		if b.refusal != nil {
			f = unknown(b)
		}
		if f.Status == proof.Differs { // show the provider's own sum
			f.Expected, f.Found = f.Expected.Add(b.aliased), f.Found.Add(b.aliased)
		}
		if f.empty() {
			continue
		}
		if f.Label = r.Config.Label; len(b.Shards) == 0 {
			b.Concerns(r.Get(f.Label))
		} else if len(r.Shards) > 1 {
			for _, d := range b.Shards {
				f.Databases = append(f.Databases, d.Label)
			}
		}
		if past.Covers(b.Hour, b.Drifted) {
			f.forget()
		}
		if f.Status == proof.Differs || f.Status == proof.Unclear {
			if err := f.explain(ctx); err != nil {
				return nil, err
			}
		}
		findings = append(findings, f)
	}
	slices.SortFunc(findings, ByHour)
	return findings, nil
}

// ByHour orders comparisons by hour, meter and customer.
func ByHour(a, b Comparison) int {
	return cmp.Or(a.Hour.Compare(b.Hour), cmp.Compare(a.Meter, b.Meter), cmp.Compare(a.Customer, b.Customer))
}

// AddConfirmed adds what each database has confirmed of a request's hours to their buckets, if they are in a scope.
func AddConfirmed(ctx context.Context, all lane.Shards, q lane.Request, s Scope, buckets map[lane.Key]*Bucket) error {
	return all.Each(func(d *lane.Shard) error {
		confirmed, err := d.Part().Confirmed(ctx, q.Mode, q.Meter, q.Customer, q.From, q.To)
		for hour, known := range confirmed {
			if k := q.At(hour); s.Contains(k) {
				b := BucketAt(buckets, k)
				b.Concerns(d)
				b.Parts[d.Label] = known
				b.Confirmed.Plus(known)
			}
		}
		return err
	})
}
