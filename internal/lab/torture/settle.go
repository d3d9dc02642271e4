package torture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"syscall"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// settle ends all faults of a run of make torture, and waits until everything is finished: no item is open, a relay
// streams, and gauges and checkpoint equal a count of the table.
func (w *world) settle(ctx context.Context) {
	w.provider.ClearFaults()
	w.provider.Down(false)
	w.addFaults(w.plan.poison())
	w.revive()
	if w.plan.Poisoned > 0 && w.plan.Order == machine.BestEffort {
		w.journal.note("nothing fails any more but some customers' calls")
		if !w.rest(ctx, w.others) {
			return
		}
	}
	w.provider.ClearFaults()
	w.faultsEnded = time.Now()
	w.journal.note("all faults are over")
	w.rest(ctx, w.unsettled)
}

// revive makes all relays run.
func (w *world) revive() {
	w.signalAll(syscall.SIGCONT)
	for _, r := range w.relays {
		if err := r.start(); err != nil {
			w.fail("start: %w", err)
		}
	}
}

func (w *world) addFaults(rules []fault.Rule) {
	for _, r := range rules {
		_, err := w.provider.AddFault(r)
		w.failIf(harness(err))
	}
}

// rest waits until nothing is left, and fails the run if that takes too long.
func (w *world) rest(ctx context.Context, what func(context.Context) error) bool {
	begun := time.Now()
	bounded, cancel := context.WithTimeout(ctx, w.patience())
	defer cancel()
	var left error
	err := wait.Until(bounded, 150*time.Millisecond, func() (bool, error) { // a check reads all items, on the relays' processors
		now := what(bounded)
		if bounded.Err() == nil {
			left = now // not the result of an interrupted check
		}
		return left == nil, nil
	})
	if err != nil && left != nil {
		w.fail("not at rest %v after the last fault: %w", w.patience(), left)
		return false
	}
	w.journal.note("at rest after %v", time.Since(begun).Round(time.Millisecond))
	return true
}

// others returns a finding if items are open although their customer's calls don't fail: one customer's faults must not
// affect others.
func (w *world) others(ctx context.Context) error {
	var poisoned []string
	for _, r := range w.plan.poison() {
		poisoned = append(poisoned, r.Match.Customer)
	}
	return w.none(ctx, "items are open of customers whose calls work", `
SELECT count(*) FROM weir.items WHERE state IN ('pending', 'leased') AND payload->>'customer' <> ALL ($1)`, poisoned)
}

// patience returns how long to wait for all items to be finished: longer if there are more.
func (w *world) patience() time.Duration {
	return w.arena.options.Patience + time.Duration(w.truth.size())*5*time.Millisecond
}

// unsettled returns an error about what is not finished.
func (w *world) unsettled(ctx context.Context) error {
	if err := w.eventsLeft(ctx); err != nil { // first, since its rows become open items
		return err
	}
	counts, err := w.count(ctx)
	if err != nil {
		return err
	}
	if n := counts.Get("stripe", machine.Pending) + counts.Get("stripe", machine.Leased); n > 0 {
		return fmt.Errorf("%d items are open", n)
	}
	if err := w.usageLeft(ctx); err != nil {
		return err
	}
	if n := counts.Get("stripe", machine.Uncertain); n > 0 && w.plan.Order == machine.StopTheLine {
		return fmt.Errorf("%d items wait for the steward, who may open them again", n)
	}
	for _, r := range w.relays {
		if err := r.ask((*process.Relay).Ended); err != nil {
			w.fail("relay %d: %w", r.index, err)
			return nil
		}
	}
	if r := w.streamer(ctx); r != nil {
		return w.miscounted(ctx, r, counts)
	}
	return errors.New("nobody streams")
}

func (w *world) count(ctx context.Context) (machine.Counts, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	rows, _ := w.db().Query(ctx, `SELECT exporter, state, count(*) FROM weir.deliveries GROUP BY exporter, state`)
	counts := machine.Counts{}
	var exporter string
	var state machine.State
	var n int64
	_, err := pgx.ForEachRow(rows, []any{&exporter, &state, &n}, func() error {
		counts.Add(exporter, state, n)
		return nil
	})
	return counts, err
}

// miscounted returns how the gauges of the streaming relay, or the checkpoint, differ from a count.
func (w *world) miscounted(ctx context.Context, r *relay, counts machine.Counts) error {
	for _, state := range machine.States {
		n, err := r.metric(ctx, "weir_items", `exporter="stripe",state="`+string(state)+`"`)
		if want := counts.Get("stripe", state); err != nil || int64(n) != want {
			return fmt.Errorf("the gauge of relay %d has %v items %s, and there are %d (%v)", r.index, n, state, want, err)
		}
	}
	var stored map[string]map[machine.State]int64
	var inexact bool
	err := w.db().QueryRow(ctx, `SELECT counts, inexact FROM weir.checkpoints WHERE slot = $1`, w.slot()).Scan(&stored, &inexact)
	if err != nil {
		return fmt.Errorf("the checkpoint: %w", err)
	}
	if inexact || !maps.EqualFunc(stored, counts.Nested(), maps.Equal) {
		return fmt.Errorf("the checkpoint has %v (inexact: %v), and there are %v", stored, inexact, counts.Nested())
	}
	return nil
}

// watch keeps checking that the server was never told a position that the checkpoint doesn't have. It reads the slot
// before the row, which only moves forward, so both values were true at one moment. It ignores a slot that doesn't
// stream yet: its first count is still to be written.
func (w *world) watch(ctx context.Context) {
	looks := 0
	defer func() { w.journal.note("the slot was compared with the checkpoint %d times", looks) }()
	for ticks := time.Tick(15 * time.Millisecond); ctx.Err() == nil; <-ticks {
		confirmed, ok := w.position(ctx, `
SELECT s.confirmed_flush_lsn::text
  FROM pg_replication_slots s
  JOIN pg_stat_replication r ON r.pid = s.active_pid
 WHERE s.slot_name = $1 AND r.state = 'streaming' AND r.application_name = 'weir'`)
		if !ok {
			continue
		}
		written, ok := w.position(ctx, `SELECT lsn::text FROM weir.checkpoints WHERE slot = $1`)
		if !ok {
			continue
		}
		looks++
		if confirmed > written {
			w.fail("the slot was confirmed at %v while the checkpoint was at %v", confirmed, written)
			return
		}
	}
}

func (w *world) position(ctx context.Context, sql string) (pglogrepl.LSN, bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var text string
	if err := w.db().QueryRow(ctx, sql, w.slot()).Scan(&text); err != nil {
		return 0, false
	}
	at, err := pglogrepl.ParseLSN(text)
	return at, err == nil
}

// signalAll sends a signal to each relay that runs.
func (w *world) signalAll(s syscall.Signal) {
	for _, r := range w.relays {
		if _, err := r.signal(s); err != nil {
			w.journal.note("relay %d: %v", r.index, err)
		}
	}
}
