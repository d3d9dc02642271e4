package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/machine"
)

// again is a strike of make torture: it stops a relay, and starts it after a while.
func (w *world) again(ctx context.Context, r *relay, after time.Duration, end func() error) error {
	return script.InTurn(end, func() error { return wait.For(ctx, after) }, r.start)
}

// freeze freezes a relay for a while.
func (w *world) freeze(ctx context.Context, r *relay, d time.Duration) error {
	sent, err := r.signal(syscall.SIGSTOP)
	if err != nil || !sent {
		return missed(err)
	}
	defer r.signal(syscall.SIGCONT) //nolint:errcheck // it has ended by then, or receives the signal
	return wait.For(ctx, d)
}

// freezeHolder freezes the relay that is sending an item until another relay has claimed it. The first relay's late
// outcome must change nothing, and must be counted.
func (w *world) freezeHolder(ctx context.Context) error {
	if len(w.relays) < 2 {
		return fmt.Errorf("%w: there is no other relay to claim it", errMissed)
	}
	it, r, off, err := w.expose(ctx, fault.Action{Kind: fault.Delay, When: fault.After, Delay: callTimeout / 2}, false)
	defer off()
	if err != nil {
		return err
	}
	before, errBefore := r.metric(ctx, "weir_stale_writes_total", "")
	incarnation := r.now()
	sent, err := r.signal(syscall.SIGSTOP)
	if err != nil || !sent {
		return missed(err)
	}
	w.journal.note("relay %d is frozen while it holds %s", r.index, it.Ref)
	token, state := w.token(ctx, it)
	if state != string(machine.Leased) { // a wait in vain would leave time for only a few tries
		_, err := r.signal(syscall.SIGCONT)
		return errors.Join(fmt.Errorf("%w: the item is %s already", errMissed, state), err)
	}
	bounded, cancel := context.WithTimeout(ctx, lease+moment)
	overtaken := poll(bounded, func() bool {
		now, state := w.token(ctx, it)
		return now > token && token > 0 && state != "pending"
	})
	cancel()
	if _, err := r.signal(syscall.SIGCONT); err != nil {
		return missed(err)
	}
	if overtaken != nil || errBefore != nil {
		return fmt.Errorf("%w: nobody claimed the item meanwhile", errMissed)
	}
	w.journal.note("relay %d goes on; somebody else has claimed %s", r.index, it.Ref)
	bounded, cancel = context.WithTimeout(ctx, 2*moment)
	defer cancel()
	err = poll(bounded, func() bool {
		n, err := r.metric(ctx, "weir_stale_writes_total", "")
		return err == nil && n > before || r.now() != incarnation
	})
	if err != nil && ctx.Err() == nil && !w.quietDatabase() {
		return fmt.Errorf("%w: the database was in trouble", errMissed)
	}
	if err != nil && ctx.Err() == nil {
		if err := w.takenFrom(ctx, r, it); err != nil {
			return err
		}
		w.fail("relay %d came back with the outcome of a lease that was over, and counted no stale write", r.index)
		return nil
	}
	return err
}

// takenFrom returns errMissed unless the item was claimed again while r had it. If the provider refuses a call at once,
// r gives the item back before it is frozen, and has no outcome left to write.
func (w *world) takenFrom(ctx context.Context, r *relay, it Item) error {
	w.mend.Lock()
	defer w.mend.Unlock()
	var id int64
	if err := w.db().QueryRow(ctx, `SELECT id FROM weir.items WHERE subject_ref = $1`, it.Ref).Scan(&id); err != nil {
		return unlessDown(err)
	}
	if err := w.history.read(ctx); err != nil {
		return unlessDown(err)
	}
	versions := w.history.rows[id]
	for i, v := range versions {
		if i > 0 && v.takesOver(versions[i-1]) && ownerIndex(versions[i-1].owner) == r.index {
			return nil
		}
	}
	return fmt.Errorf("%w: relay %d had given the item back", errMissed, r.index)
}

// now returns the current process.
func (r *relay) now() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.incarnation
}

// token returns the item's lease_token and state; zero if they can't be read.
func (w *world) token(ctx context.Context, it Item) (token int64, state string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = w.db().QueryRow(ctx, `SELECT lease_token, state FROM weir.items WHERE subject_ref = $1`, it.Ref).Scan(&token, &state)
	return token, state
}

// fault makes the provider do something to the first n calls of an item.
func (w *world) fault(it Item, action fault.Action, n int) (off func(), err error) {
	id, err := w.provider.AddFault(fault.Rule{Name: it.Ref, Match: fault.Match{Identifier: it.identifier(), First: n}, Action: action})
	return func() { w.provider.RemoveFault(id) }, err
}

// expose enqueues an item whose first call meets a fault, and returns the relay that makes it. With billed, it also waits
// until the call has taken effect.
func (w *world) expose(ctx context.Context, action fault.Action, billed bool) (it Item, r *relay, off func(), err error) {
	it = w.aim()
	if off, err = w.fault(it, action, 1); err != nil {
		return it, nil, off, err
	}
	if _, err = w.enqueueOne(ctx, it); err != nil {
		return it, nil, off, err
	}
	c, err := w.caught(ctx, it, func(call) bool { return !billed || w.billed(it) })
	return it, w.relays[c.relay], off, err
}

// caught waits for a call of an item for which is returns true.
func (w *world) caught(ctx context.Context, it Item, is func(call) bool) (found call, err error) {
	err = until(ctx, func(context.Context) bool {
		calls := w.provider.seen(it.identifier())
		i := slices.IndexFunc(calls, is)
		if i >= 0 {
			found = calls[i]
		}
		return i >= 0
	})
	return found, err
}

func (w *world) slowProvider(ctx context.Context, d time.Duration) error {
	id, err := w.provider.AddFault(fault.Rule{Name: "slow", Action: fault.Action{Kind: fault.Delay, Delay: callTimeout * 8 / 10}})
	if err != nil {
		return err
	}
	defer w.provider.RemoveFault(id)
	return wait.For(ctx, d)
}

// The crash points: each strike kills a relay at one step of an item's way. It detects the step from outside.

// killAfterEnqueue kills a relay at the moment of a commit.
func (w *world) killAfterEnqueue(ctx context.Context, r *relay) error {
	if _, err := w.enqueueOne(ctx, w.aim()); err != nil {
		return err
	}
	return w.again(ctx, r, 20*time.Millisecond, r.kill)
}

// killAfterClaim kills a relay whose claim has committed before the relay knows it.
func (w *world) killAfterClaim(ctx context.Context) error {
	it := w.aim()
	defer w.conceal(ctx, it, machine.Leased)()
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	var owner string
	err := until(ctx, func(ctx context.Context) bool {
		err := w.db().QueryRow(ctx, `SELECT lease_owner FROM weir.items WHERE subject_ref = $1 AND state = 'leased'`, it.Ref).Scan(&owner)
		return err == nil
	})
	if err != nil {
		return err
	}
	r := w.relays[ownerIndex(owner)]
	return w.again(ctx, r, 20*time.Millisecond, r.kill)
}

// conceal holds the server's responses back from all relays as soon as an item is in a state, until off. So the relay that
// moves it there never learns of it, whatever it has asked before.
func (w *world) conceal(ctx context.Context, it Item, state machine.State) (off func()) {
	over := make(chan struct{})
	gate := func() {
		if _, now := w.token(ctx, it); now == string(state) {
			<-over
		}
	}
	for _, r := range w.relays {
		r.pool.Gate(proxy.ToClient, gate)
	}
	return func() {
		for _, r := range w.relays {
			r.pool.Gate(proxy.ToClient, nil)
		}
		close(over)
	}
}

// ownerIndex returns the relay in a lease_owner, such as r1.3.
func ownerIndex(owner string) int {
	var index int
	if _, err := fmt.Sscanf(strings.TrimPrefix(owner, "r"), "%d", &index); err != nil {
		return 0
	}
	return index
}

// killAtCall kills a relay whose request has arrived but has no response yet, before or after the request takes effect.
func (w *world) killAtCall(ctx context.Context, when fault.When) error {
	_, r, off, err := w.expose(ctx, fault.Action{Kind: fault.Hang, When: when}, when != fault.Before)
	defer off()
	if err != nil {
		return err
	}
	return w.again(ctx, r, 20*time.Millisecond, r.kill)
}

// killAtSettle kills a relay that has its response: before its settle reaches the server, or once the settle has
// committed and before the relay knows it.
func (w *world) killAtSettle(ctx context.Context, d proxy.Direction) error {
	it, r, off, err := w.expose(ctx, fault.Action{Kind: fault.Delay, Delay: 60 * time.Millisecond}, false)
	defer off()
	if err != nil {
		return err
	}
	if d == proxy.ToServer {
		defer r.pool.Put(proxy.Harm{Hold: true}, d)()
		if _, err := w.caught(ctx, it, func(c call) bool { return !c.ended.IsZero() }); err != nil {
			return err
		}
		if err := wait.For(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	} else {
		defer w.conceal(ctx, it, machine.Accepted)()
		if err := w.reaches(ctx, it, machine.Accepted); err != nil {
			return err
		}
	}
	return w.again(ctx, r, 20*time.Millisecond, r.kill)
}

// killBeforeStatus kills the streaming relay after the checkpoint was written and before the server has received the
// position.
func (w *world) killBeforeStatus(ctx context.Context) error {
	r := w.streamer(ctx)
	if r == nil {
		return fmt.Errorf("%w: nobody streams", errMissed)
	}
	defer r.stream.Put(proxy.Harm{Hold: true}, proxy.ToServer)()
	lsn, err := w.enqueueOne(ctx, w.aim())
	if err != nil {
		return err
	}
	const written = `SELECT lsn >= $2::text::pg_lsn FROM weir.checkpoints WHERE slot = $1`
	if err := w.untilTrue(ctx, written, w.slot(), lsn); err != nil {
		return err
	}
	return w.again(ctx, r, 20*time.Millisecond, r.kill)
}

// freezeLong freezes a relay, maybe for longer than its lease. The run continues meanwhile.
func (w *world) freezeLong(r *relay, d time.Duration) error {
	if sent, _ := r.signal(syscall.SIGSTOP); sent {
		time.AfterFunc(d, func() { _, _ = r.signal(syscall.SIGCONT) }) // it may have ended
	}
	return nil
}
