package relay

import (
	"context"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// settleBatch is a batch of settlements, by the kind of their outcomes.
type settleBatch struct {
	accept     []machine.Acceptance
	streamed   []bool // for each entry of accept: whether it took the provider's stream
	retry      []machine.Postponement
	doubt      []machine.Failure
	reject     []machine.Failure
	quarantine []machine.Hold
	codes      map[int64]string        // of the outcomes that weren't accepted
	delays     map[int64]time.Duration // of the retries
}

// byKind sorts settlements by the kind of their outcomes.
func byKind(batch []settlement, policy machine.Policy) *settleBatch {
	s := &settleBatch{codes: map[int64]string{}, delays: map[int64]time.Duration{}}
	for i := range batch {
		item, o := &batch[i].item, &batch[i].outcome
		if o.Kind != exporter.Accepted {
			s.codes[item.ID] = o.Code
		}
		ref := item.Ref()
		// The row in weir.attempts has the full text.
		cause := machine.Cause{Code: o.Code, Detail: sanitize.Truncate(o.Detail, sanitize.MaxDetail)}
		switch o.Kind {
		case exporter.Accepted:
			s.accept = append(s.accept, machine.Acceptance{Ref: ref, ProviderRef: storable(o.Ref), Duplicate: o.Code == exporter.Duplicate})
			s.streamed = append(s.streamed, item.Route == machine.Streamed)
		case exporter.Retry:
			delay := retryDelay(item, o, policy)
			s.delays[item.ID] = delay
			s.retry = append(s.retry, machine.Postponement{
				Ref: ref, Cause: cause, Delay: delay, Cost: o.Cost, First: undoesClaim(item, o), Wait: o.Wait,
			})
		case exporter.Rejected:
			s.reject = append(s.reject, machine.Failure{Ref: ref, Cause: cause})
		case exporter.Quarantined:
			s.quarantine = append(s.quarantine, machine.Hold{Ref: ref, Cause: cause, First: item.FirstAttempt})
		default:
			s.doubt = append(s.doubt, machine.Failure{Ref: ref, Cause: cause})
		}
	}
	return s
}

// undoesClaim reports whether a retry that sent nothing also erases the record of the item's first attempt.
//
// After a failover, a claim records an attempt for an item that another copy of the database may have sent. If the item
// then waits on purpose, that record is erased too. So if the wait outlasts the horizon, the provider's sums can still
// show that the item is safe to send. Its next claim records the attempt again.
func undoesClaim(item *machine.Item, o *exporter.Outcome) bool {
	return item.FirstAttempt || item.Untried && o.Wait.Reason != ""
}

// markNew sets Acceptance.New for each accepted item that the destination didn't call a duplicate, provided that the
// destination reports duplicates. A provider's stream never does.
func (s *settleBatch) markNew(recognises bool) *settleBatch {
	for i := range s.accept {
		s.accept[i].New = recognises && !s.streamed[i] && !s.accept[i].Duplicate
	}
	return s
}

// storable removes NUL bytes from s and replaces invalid UTF-8. Postgres refuses both, and one bad text would fail the
// statement for all other outcomes.
func storable(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "")
}

// run writes each kind of outcome with one statement, and stops at the first error. It calls tell with the ids of the
// changed items and their new state.
func (s *settleBatch) run(ctx context.Context, run runner, tell func(machine.State, []int64)) error {
	as := func(state machine.State) func([]int64) { return func(ids []int64) { tell(state, ids) } }
	err := writeKind(ctx, run, (*machine.Store).Accept, s.accept, as(machine.Accepted))
	if err == nil {
		err = writeKind(ctx, run, (*machine.Store).Retry, s.retry, func(postponed []machine.Postponed) {
			for _, p := range postponed {
				tell(p.State, []int64{p.ID})
			}
		})
	}
	if err == nil {
		err = writeKind(ctx, run, (*machine.Store).Doubt, s.doubt, as(machine.Uncertain))
	}
	if err == nil {
		err = writeKind(ctx, run, (*machine.Store).Reject, s.reject, as(machine.Rejected))
	}
	if err == nil {
		err = writeKind(ctx, run, (*machine.Store).Quarantine, s.quarantine, as(machine.Quarantined))
	}
	return err
}

// writeKind writes the outcomes of one kind.
func writeKind[T, R any](ctx context.Context, run runner, write func(*machine.Store, context.Context, []T) ([]R, error), items []T, tell func([]R)) error {
	if len(items) == 0 {
		return nil
	}
	var written []R
	err := run(ctx, func(ctx context.Context, s *machine.Store) (err error) {
		written, err = write(s, ctx, items)
		return err
	})
	if err == nil {
		tell(written)
	}
	return err
}

// runner runs a statement under a timeout or a similar guard.
type runner func(context.Context, func(context.Context, *machine.Store) error) error

// claims returns the claims of a batch.
func claims(batch []settlement) []machine.Ref {
	refs := make([]machine.Ref, len(batch))
	for i := range batch {
		refs[i] = batch[i].item.Ref()
	}
	return refs
}
