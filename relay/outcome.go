package relay

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// settlement is an item and its outcome, on their way to the table. The item has no payload.
type settlement struct {
	item    machine.Item
	outcome exporter.Outcome
}

const codeHandedBack = "handed_back"

// handedBack returns the outcome of an item that wasn't sent: its claim is undone.
func handedBack(delay time.Duration, why string) exporter.Outcome {
	return exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, After: max(delay, time.Nanosecond),
		Code: codeHandedBack, Detail: why,
	}
}

// exhausted returns the outcome of an item that must not be sent again.
func exhausted(why string) exporter.Outcome {
	return exporter.Outcome{
		Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: "exhausted",
		Detail: "no further attempt is allowed (" + why + "), and nobody knows whether it arrived",
	}
}

// claims returns the claims of a batch.
func claims(batch []settlement) []machine.Ref {
	refs := make([]machine.Ref, len(batch))
	for i := range batch {
		refs[i] = batch[i].item.Ref()
	}
	return refs
}

// settleBound is the largest number of items in one settle.
const settleBound = 1000

// settleEnough is the number of items that are worth a settle.
const settleEnough = 64

// settleQueue has the outcomes that wait to be written. Those that arrive during a settle form the next one.
type settleQueue struct {
	added chan struct{} // has a token if outcomes were added, unless they may linger

	mu      sync.Mutex
	waiting []settlement
	taken   []settlement // the memory of what take returned last, to use again
	writing int          // outcomes that are being written
	since   time.Time    // when that began; zero if there are none
	urgent  bool         // an outcome that waits isn't accepted, or there are enough
	quiet   bool         // from linger until take: only what is urgent wakes the writer
}

// add adds outcomes. It never waits.
func (q *settleQueue) add(items []machine.Item, outcomes []exporter.Outcome) {
	q.mu.Lock()
	for i := range items {
		q.waiting = append(q.waiting, settlement{items[i], outcomes[i]})
		q.waiting[len(q.waiting)-1].item.Payload = nil
		q.urgent = q.urgent || outcomes[i].Kind != exporter.Accepted || len(q.waiting) >= settleEnough
	}
	quiet := q.quiet && !q.urgent
	q.mu.Unlock()
	if quiet {
		return
	}
	select {
	case q.added <- struct{}{}:
	default:
	}
}

// linger reports whether nothing is urgent. The caller must call take before it waits for any other outcome.
func (q *settleQueue) linger() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.quiet = true
	return !q.urgent
}

// take removes and returns the outcomes to write next. It overwrites those that it returned before.
func (q *settleQueue) take() []settlement {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := min(len(q.waiting), settleBound)
	clear(q.taken)
	batch, rest := q.waiting[:n:n], append(q.taken[:0], q.waiting[n:]...)
	q.taken, q.waiting = q.waiting, rest
	q.writing, q.since = n, time.Time{}
	q.urgent, q.quiet = len(rest) > 0, false
	if n > 0 {
		q.since = time.Now()
	}
	return batch
}

// full reports whether so many outcomes wait that claims have to wait too.
func (q *settleQueue) full() bool { return q.depth() >= 4*settleBound }

// depth returns how many outcomes aren't written yet.
func (q *settleQueue) depth() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) + q.writing
}

// writingSince returns when the current settle began, or the zero time if there is none.
func (q *settleQueue) writingSince() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.since
}

// unwrittenMost is how many outcomes the database may refuse before the lane stops: it keeps them in memory.
const unwrittenMost = 50_000

// history is how a lane records its attempts. It is only for settle.
type history struct {
	keeps   machine.History
	failing bool      // the log has said so
	resumes time.Time // when to try again, if the table was locked
}

// settleBatch is a batch of settlements, by the kind of their outcomes.
type settleBatch struct {
	accept     []machine.Acceptance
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
		ref, cause := item.Ref(), machine.Cause{Code: o.Code, Detail: o.Detail}
		switch o.Kind {
		case exporter.Accepted:
			s.accept = append(s.accept, machine.Acceptance{Ref: ref, ProviderRef: storable(o.Ref), Duplicate: o.Code == exporter.Duplicate})
		case exporter.Retry:
			delay := o.After
			if delay == 0 {
				delay = policy.Backoff(item.Attempts)
			}
			s.delays[item.ID] = delay
			s.retry = append(s.retry, machine.Postponement{Ref: ref, Cause: cause, Delay: delay, Cost: o.Cost, First: item.FirstAttempt})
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

// told marks the accepted items that aren't duplicates as new, if the destination reports duplicates.
func (s *settleBatch) told(recognises bool) *settleBatch {
	for i := range s.accept {
		s.accept[i].New = recognises && !s.accept[i].Duplicate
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
	err := settle(ctx, run, (*machine.Store).Accept, s.accept, as(machine.Accepted))
	if err == nil {
		err = settle(ctx, run, (*machine.Store).Retry, s.retry, func(postponed []machine.Postponed) {
			for _, p := range postponed {
				tell(p.State, []int64{p.ID})
			}
		})
	}
	if err == nil {
		err = settle(ctx, run, (*machine.Store).Doubt, s.doubt, as(machine.Uncertain))
	}
	if err == nil {
		err = settle(ctx, run, (*machine.Store).Reject, s.reject, as(machine.Rejected))
	}
	if err == nil {
		err = settle(ctx, run, (*machine.Store).Quarantine, s.quarantine, as(machine.Quarantined))
	}
	return err
}

// settle writes the outcomes of one kind.
func settle[T, R any](ctx context.Context, run runner, write func(*machine.Store, context.Context, []T) ([]R, error), items []T, tell func([]R)) error {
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
