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
	streamed   []bool // for each of accept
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
		cause := machine.Cause{Code: o.Code, Detail: sanitize.Truncate(o.Detail, sanitize.MaxDetail)} // the attempt has the rest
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

// undoesClaim reports whether a retry that sent nothing also takes back the item's first attempt. After a failover, a claim
// records the attempt that another copy of the database may have made. An item that waits on purpose gives that back, so
// the provider's sums can still clear it after its horizon. Its next claim records the attempt again.
func undoesClaim(item *machine.Item, o *exporter.Outcome) bool {
	return item.FirstAttempt || item.Untried && o.Wait.Reason != ""
}

// told marks the accepted items that aren't duplicates as new, if the destination reports duplicates. A stream never does.
func (s *settleBatch) told(recognises bool) *settleBatch {
	for i := range s.accept {
		s.accept[i].New = recognises && !s.streamed[i] && !s.accept[i].Duplicate
	}
	return s
}

// storable returns s without what Postgres refuses: one bad text would keep back all other outcomes.
func storable(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "")
}

// run writes each kind with one statement, up to the first that fails. It calls tell with the items that it changed, by
// their new state.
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

// runner runs a statement within some limits.
type runner func(context.Context, func(context.Context, *machine.Store) error) error

// claims returns the claims of a batch.
func claims(batch []settlement) []machine.Ref {
	refs := make([]machine.Ref, len(batch))
	for i := range batch {
		refs[i] = batch[i].item.Ref()
	}
	return refs
}
