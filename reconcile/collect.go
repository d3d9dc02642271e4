package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/machine"
)

// collect returns the buckets of the items that were accepted since a time, and wait for confirmation.
func (all sites) collect(ctx context.Context, s scope, since time.Time) (map[Key]*bucket, error) {
	buckets := map[Key]*bucket{}
	return buckets, all.each(func(d *site) error {
		_, err := d.group(ctx, s, buckets, awaitingSQL, d.config.Exporter, since)
		return err
	})
}

// scope selects buckets. The zero value selects all.
type scope struct {
	mode     string // "" for any
	meter    string // event name; "" for any
	customer string // "" for any
	from, to time.Time
	among    map[Key]*bucket // nil for any
}

func (s scope) contains(k Key) bool {
	switch {
	case s.mode != "" && k.Mode != s.mode, s.meter != "" && k.Meter != s.meter, s.customer != "" && k.Customer != s.customer:
		return false
	case !s.from.IsZero() && k.Hour.Before(s.from), !s.to.IsZero() && !k.Hour.Before(s.to):
		return false
	}
	return s.among == nil || s.among[k] != nil
}

// group adds the accepted items that a statement returns to their buckets. It holds ids and values, never payloads.
// unreadable are the items that the lane would not send with its current configuration.
func (r *site) group(ctx context.Context, s scope, buckets map[Key]*bucket, sql string, args ...any) (unreadable []int64, err error) {
	add := func(mode string, u Usage, item share) {
		if k := keyOf(mode, u); s.contains(k) {
			item.moment = moment{u.At.Unix(), u.Value}
			at(buckets, k).add(r, item)
		}
	}
	cancellations := map[[32]byte][]share{}
	var targets [][]byte
	err = r.each(ctx, func(v *row) error {
		u, ok := r.config.Records.Usage(&v.item)
		item := share{Ref: v.item.Ref(), accepted: v.accepted, like: r.likenessOf(&v.item, u), back: u.Cancels != nil}
		switch {
		case !ok:
			unreadable = append(unreadable, v.item.ID)
		case item.back:
			cancellations[*u.Cancels], targets = append(cancellations[*u.Cancels], item), append(targets, u.Cancels[:])
		default:
			add(v.item.Mode, u, item)
		}
		return nil
	}, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("collect accepted items: %w", err)
	}
	// A cancellation whose usage no database has is left out: weir doesn't know which bucket it changes.
	err = r.targets(ctx, targets, func(v *row, u Usage) {
		for _, item := range cancellations[v.item.Identity] {
			add(v.item.Mode, u, item)
		}
	})
	return unreadable, machine.Wrap("collect cancellations", err)
}

func at(buckets map[Key]*bucket, k Key) *bucket {
	b := buckets[k]
	if b == nil {
		b = &bucket{Key: k}
		buckets[k] = b
	}
	return b
}

// markInFlight marks the buckets that can't be compared yet, and adds the uncertain items. It runs after the provider
// was asked: an item that is on its way now, or was accepted after r.limit, may or may not be in the provider's sum.
func (r *site) markInFlight(ctx context.Context, buckets map[Key]*bucket) error {
	named, err := r.reportedCodes(ctx)
	if err != nil {
		return err
	}
	var cancelled [][]byte // targets of cancellations that are uncertain or in flight; there are few
	visit := func(v *row, do func(*bucket, Usage)) error {
		u, ok := r.config.Records.Usage(&v.item)
		switch {
		case !ok:
		case u.Cancels != nil:
			cancelled = append(cancelled, u.Cancels[:])
		default:
			if b := buckets[keyOf(v.item.Mode, u)]; b != nil {
				do(b, u)
			}
		}
		return nil
	}
	inFlight := func(b *bucket, _ Usage) { b.inFlight = true }
	recent := func(b *bucket, at time.Time) { // it was finished then, and may not be in the provider's sum yet
		b.inFlight = true
		if until := at.Add(r.config.Grace).UTC(); until.After(b.until) {
			b.until = until
		}
	}
	if err := r.each(ctx, func(v *row) error { return visit(v, inFlight) }, inFlightSQL, r.config.Exporter); err != nil {
		return fmt.Errorf("read items in flight: %w", err)
	}
	err = r.each(ctx, func(v *row) error {
		return visit(v, func(b *bucket, _ Usage) { recent(b, v.accepted) })
	}, awaitingSQL, r.config.Exporter, r.limit)
	if err != nil {
		return fmt.Errorf("read recently accepted items: %w", err)
	}
	err = r.each(ctx, func(v *row) error {
		return visit(v, func(b *bucket, u Usage) {
			d := UncertainItem{ID: v.item.ID, Token: v.item.Token, Identity: v.item.Identity, State: v.state, Value: u.Value, At: u.At,
				Database: r.Label, like: r.likenessOf(&v.item, u)}
			if !v.refused {
				b.concerns(r)
			}
			code, isNamed := named[v.item.Identity]
			switch {
			case v.refused:
			case v.state == "rejected":
				b.refused = append(b.refused, d)
			case isNamed:
				d.Verdict, d.Why = Reported, "the provider's error report names it: "+code
				b.reported = append(b.reported, d)
			default:
				b.doubts = append(b.doubts, d)
				if !v.since.Before(r.limit) {
					recent(b, v.since)
				}
			}
		})
	}, uncertainSQL, r.config.Exporter)
	if err != nil {
		return fmt.Errorf("read uncertain items: %w", err)
	}
	err = r.targets(ctx, cancelled, func(v *row, u Usage) {
		if b := buckets[keyOf(v.item.Mode, u)]; b != nil {
			b.inFlight = true
		}
	})
	return machine.Wrap("read cancelled items", err)
}

// skipInFlight adds to skip the buckets that have an item in flight: a request for them would be wasted now.
func (r *site) skipInFlight(ctx context.Context, buckets map[Key]*bucket, skip map[Key]bool) error {
	if len(buckets) == 0 {
		return nil
	}
	err := r.each(ctx, func(v *row) error {
		if u, ok := r.config.Records.Usage(&v.item); ok && u.Cancels == nil {
			if k := keyOf(v.item.Mode, u); buckets[k] != nil {
				skip[k] = true
			}
		}
		return nil
	}, inFlightSQL, r.config.Exporter)
	return machine.Wrap("read items in flight", err)
}

// over returns the end of the last hour that can be compared.
func (all sites) over() time.Time {
	end := hourOf(all[0].limit)
	for _, d := range all {
		end = min(end, hourOf(d.limit))
	}
	return time.Unix(end, 0).UTC()
}

// targets calls do once for each of the items that cancellations name, in whichever database it is.
func (r *site) targets(ctx context.Context, identities [][]byte, do func(*row, Usage)) error {
	if len(identities) == 0 {
		return nil
	}
	seen := map[[32]byte]bool{}
	look := func(d *site) error {
		return d.each(ctx, func(v *row) error {
			if u, ok := r.config.Records.Usage(&v.item); ok && u.Cancels == nil && !seen[v.item.Identity] {
				seen[v.item.Identity] = true
				do(v, u)
			}
			return nil
		}, byIdentitySQL, identities)
	}
	if err := look(r); err != nil {
		return err
	}
	return r.all.each(func(d *site) error {
		if d.Label == r.Label || len(seen) == len(identities) {
			return nil
		}
		return look(d)
	})
}
