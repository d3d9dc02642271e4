package clearing

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/machine"
)

// Clearer decides the old items of one lane. Its methods must not be called concurrently.
type Clearer struct {
	*lane.Lane
	given    Source // without the defaults
	clearing clearing
}

// Clear decides the old items of the lane's own database, as sums.Clearer describes.
//
// ORDER: the time is read, then the provider is asked, then weir's own rows are read.
func (r *Clearer) Clear(ctx context.Context, store *machine.Store, age machine.Age) (sums.Cleared, error) {
	return r.clearHours(ctx, store, age, func(*oldBucket) bool { return true })
}

// ClearShared is Clear for the hours in which a customer's meter also has younger items that are unsent. Call it before those
// are sent: until the provider has surely processed them, its sum can't tell them from the old ones.
func (r *Clearer) ClearShared(ctx context.Context, store *machine.Store, age machine.Age) (sums.Cleared, error) {
	done, err := r.clearHours(ctx, store, age, func(b *oldBucket) bool { return b.shared && !b.leased })
	if r.clearing.why == nil { // Clear has yet to see the other hours, whose usage may expire
		r.clearing.resumes = time.Time{}
	}
	return done, err
}

func (r *Clearer) clearHours(ctx context.Context, store *machine.Store, age machine.Age,
	wanted func(*oldBucket) bool) (done sums.Cleared, err error) {
	done.Again = time.Second
	if pause := time.Until(r.clearing.resumes); pause > 0 {
		if r.clearing.why == nil {
			done.Again = pause
		}
		return done, r.clearing.why
	}
	ctx, cancel := r.Bound(ctx)
	defer cancel()
	began := time.Now()
	burst, err := joblease.Task{
		DB: r.Keeper(), Column: joblease.OldItems, Key: r.Config.Exporter,
		Lease: min(20*time.Second, age.Memory), Longest: time.Minute,
	}.Take(ctx, nil)
	if err != nil || !burst.Mine {
		return done, fetch.Wrap("read the allowance", err)
	}
	defer func() {
		err = errors.Join(err, fetch.Wrap("release the lease for checking old items", burst.End(ctx, 0, "")))
	}()
	left, err := r.Allowance().Burst(ctx)
	if err != nil {
		return done, err
	}
	all, err := r.Reach(ctx) // only with the turn: the lanes of all databases may be waiting for it
	if err != nil {
		return done, err
	}
	own := all.Get(r.Config.Label)
	old, err := findOld(ctx, own, age)
	if err != nil {
		return done, err
	}
	if len(old) == 0 || r.clearing.rests == nil {
		r.clearing = clearing{rests: map[lane.Key]rest{}, failing: map[lane.Series]time.Time{}}
	}
	maps.DeleteFunc(r.clearing.rests, func(k lane.Key, _ rest) bool { return old[k] == nil })
	maps.DeleteFunc(old, func(_ lane.Key, b *oldBucket) bool { return !wanted(b) })
	r.awaitLostHistory(old, age, own.Now)
	c := &clearance{Shard: own, clearing: &r.clearing, age: age, found: old, old: maps.Clone(old)}
	requests := r.requests(ctx, old, own.Now)
	if len(requests) > left {
		c.await(requests[left:])
		requests = requests[:left]
	}
	// Reading weir's rows must not take most of the time.
	responses, asking := c.ask(ctx, requests, max(time.Second, 2*time.Since(began)))
	if err := errors.Join(r.Allowance().Spend(ctx, lane.RequestsFor(responses), 0), c.judge(ctx, responses)); err != nil {
		return done, r.clearing.waste(err)
	}
	var refused stuckrows.RowErrors
	if done.Cleared, err = apply(ctx, store, age, store.Clear, c.clear); refused.Keep(err) == nil {
		done.Credited, err = apply(ctx, store, age, store.Credit, c.credit)
		if refused.Keep(err) == nil {
			done.Uncertain, err = apply(ctx, store, age, store.Distrust, c.distrust)
		}
	}
	if refused.Keep(err) != nil {
		return done, r.clearing.waste(err)
	}
	c.postpone(refused)
	if r.clearing.wasted = 0; asking != nil {
		return done, asking
	}
	done.Again = c.again()
	if c.starved && left == 0 {
		done.Again = starvedRest
		r.clearing.resumes = time.Now().Add(done.Again)
		r.clearing.why = nil
	}
	return done, nil
}

// awaitLostHistory lets the buckets with unrouted items rest until the provider has counted all that a lost history has sent.
func (r *Clearer) awaitLostHistory(old backlog, age machine.Age, now time.Time) {
	counted := age.LostUntil.Add(r.Config.Grace)
	for k, b := range old {
		if was := r.clearing.rests[k]; len(b.unrouted) > 0 && now.Before(counted) && was.until.Before(counted) {
			was.until = counted
			r.clearing.rests[k] = was
		}
	}
}

// A lane may hold an item while a finding is applied, only to hand it back. Asking again would cost a request, so apply
// tries a few times.
const (
	applyTries = 20
	applyPause = 100 * time.Millisecond
)

// apply writes findings, and returns how many items it changed.
//
// Errors: stuckrows.RowErrors, after all other items are done.
func apply(ctx context.Context, store *machine.Store, age machine.Age,
	write func(context.Context, machine.Finding) ([]int64, error), findings []machine.Finding) (changed int, err error) {
	var refused stuckrows.RowErrors
	for try := 0; len(findings) > 0 && try < applyTries; try++ {
		if try > 0 && wait.For(ctx, applyPause) != nil {
			return changed, ctx.Err()
		}
		var missed []machine.Finding
		for _, f := range findings {
			for ids := range slices.Chunk(f.IDs, lane.PortionSize) {
				f.IDs = ids
				f.Memory = age.Memory
				if !age.LostUntil.IsZero() { // what was cleared before that may have been sent since
					f.Memory = min(f.Memory, f.At.Sub(age.LostUntil))
				}
				written, err := write(ctx, f)
				if changed += len(written); refused.Keep(err) != nil {
					return changed, err
				}
				rest := slices.DeleteFunc(slices.Clone(ids), func(id int64) bool {
					return slices.Contains(written, id) || slices.ContainsFunc(refused, func(e *stuckrows.RowError) bool { return e.ID == id })
				})
				if len(rest) == 0 {
					continue
				}
				f.IDs = rest
				if f.IDs, err = store.StillOld(ctx, f); err != nil {
					return changed, err
				} else if len(f.IDs) > 0 {
					missed = append(missed, f)
				}
			}
		}
		findings = missed
	}
	for _, f := range findings {
		for _, id := range f.IDs {
			refused = append(refused, &stuckrows.RowError{ID: id, Err: stuckrows.ErrUnchanged})
		}
	}
	return changed, refused.Or(nil)
}
