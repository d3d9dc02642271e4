package torture

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// These are the bounds of a bad day.
const (
	// promptly is how soon an item is accepted that the fault doesn't touch. A relay without the slot polls each second.
	promptly = 3 * time.Second

	// The others count from the end of the fault, until the last item that it has touched is accepted.
	afterRelayFault      = 5 * time.Second
	afterPostgresRestart = 10 * time.Second
	afterSilence         = 5 * time.Second
	afterFailedCalls     = 15 * time.Second // an item may have begun its second backoff, of up to 12.5 s
)

// faultLasts is longer than all bounds for items that a fault doesn't touch, and than an item's first backoff.
const faultLasts = 8 * time.Second

// harm is what a fault may do to the items.
type harm struct {
	ended    time.Time
	recovery time.Duration // how long after that the items that it touches may wait

	// If neither of these is set, it touches all items. It also touches the later items in the line of one that it touches.
	owner    string // only the items that this relay has claimed
	customer string // only those of this customer

	repeatsMost  int // how many items the receiver may take more than once; untouched ones never
	attemptsMost int // how many attempts an item may have in the end; 0 is any

	needsNobody bool // weir doctor must pass afterwards
}

// anyNumber is for harm.repeatsMost.
const anyNumber = 1 << 30

// badDayFault plays the day's fault to its end.
func (w *world) badDayFault(ctx context.Context) (harm, error) {
	switch w.plan.BadDay.Kind {
	case killedBesideAnother, killedAndRestarted:
		return w.killDuringCall(ctx)
	case frozenRelay, cutOffRelay:
		return w.stallDuringCall(ctx)
	case postgresRestart:
		return w.restartPostgresDuringCall(ctx)
	case receiverDown:
		return w.refuseAll(ctx)
	case receiverSilent:
		return w.answerNothing(ctx)
	case tableStalls:
		return w.stallTable(ctx)
	case movedReceiver:
		return w.moveReceiver(ctx)
	case withdrawnPermission:
		return w.withdrawPermissions(ctx)
	case oneCustomerFails:
		return w.refuseCustomer(ctx)
	}
	return w.limitWorkers(ctx)
}

// holdCall enqueues two items of one customer, and returns the relay that sends the first. The receiver doesn't respond to
// that call until release is called.
func (w *world) holdCall(ctx context.Context) (caller *relay, release func(), err error) {
	items := []Item{w.itemOf("cus_held"), w.itemOf("cus_held")}
	held := items[0].identifier()
	released := make(chan struct{})
	w.provider.receiver.behave(func(r request) {
		if slices.Contains(r.identifiers, held) {
			<-released
		}
		r.serve()
	})
	release = sync.OnceFunc(func() { close(released) })
	if err := w.commitTimed(ctx, &Transaction{Items: items}); err != nil {
		return nil, release, err
	}
	err = within(ctx, trialPatience, func() error {
		calls := w.provider.seen(held)
		if len(calls) == 0 {
			return errors.New("no relay sends the item")
		}
		caller = w.relays[calls[0].relay]
		return nil
	})
	return caller, release, err
}

func (w *world) killDuringCall(ctx context.Context) (harm, error) {
	r, release, err := w.holdCall(ctx)
	defer release()
	if err != nil {
		return harm{}, err
	}
	h := harm{recovery: afterRelayFault, owner: owner(r.index, r.now()), repeatsMost: anyNumber}
	if err := w.killScraped(ctx, r); err != nil {
		return h, err
	}
	if w.plan.BadDay.Kind == killedAndRestarted {
		h.owner = "" // no relay runs meanwhile
		if err := r.start(); err != nil {
			return h, err
		}
		// How long a program takes to load is up to the machine.
		err = within(ctx, trialPatience, func() error {
			return r.ask(func(p *process.Relay) error {
				_, err := p.Status(ctx)
				return err
			})
		})
	}
	h.ended = time.Now()
	return h, err
}

// stallDuringCall freezes a relay or holds back its traffic with Postgres. Its sessions last, so it keeps its items.
func (w *world) stallDuringCall(ctx context.Context) (harm, error) {
	r, release, err := w.holdCall(ctx)
	defer release()
	if err != nil {
		return harm{}, err
	}
	h := harm{recovery: afterRelayFault, owner: owner(r.index, r.now())}
	if w.plan.BadDay.Kind == frozenRelay {
		_, err = r.signal(syscall.SIGSTOP)
		defer r.signal(syscall.SIGCONT) //nolint:errcheck // otherwise its items wait, and the run fails
	} else {
		defer r.pool.Put(proxy.Harm{Hold: true}, proxy.ToServer, proxy.ToClient)()
		defer r.stream.Put(proxy.Harm{Hold: true}, proxy.ToServer, proxy.ToClient)()
	}
	w.journal.note("relay %d stalls", r.index)
	release()
	err = errors.Join(err, wait.For(ctx, faultLasts))
	h.ended = time.Now()
	return h, err
}

func (w *world) restartPostgresDuringCall(ctx context.Context) (harm, error) {
	_, release, err := w.holdCall(ctx)
	defer release()
	if err != nil {
		return harm{}, err
	}
	w.journal.note("Postgres crashes")
	if err := w.arena.cluster.Crash(); err != nil {
		return harm{}, err
	}
	release()
	err = errors.Join(wait.For(ctx, faultLasts/2), w.arena.cluster.Restart(ctx))
	// The relays have their outcomes in memory, so a restart is no reason for a storm of repeats.
	return harm{ended: time.Now(), recovery: afterPostgresRestart, repeatsMost: 2}, err
}

// lasting enqueues an item of a customer, while the receiver has a behaviour for faultLasts.
func (w *world) lasting(ctx context.Context, customer string, b behaviour) (ended time.Time, err error) {
	recovers := w.provider.receiver.behave(b)
	defer recovers()
	w.journal.note("the receiver's fault begins")
	if err := w.commitTimed(ctx, &Transaction{Items: []Item{w.itemOf(customer)}}); err != nil {
		return ended, err
	}
	err = wait.For(ctx, faultLasts)
	return time.Now(), err
}

func (w *world) refuseAll(ctx context.Context) (harm, error) {
	ended, err := w.lasting(ctx, "cus_refused", func(r request) { r.refuse(http.StatusServiceUnavailable, "") })
	// One attempt may count before a relay can know of the outage, and the one that succeeds counts too.
	return harm{ended: ended, recovery: afterFailedCalls, attemptsMost: 2}, err
}

// answerNothing lets all requests wait, as a receiver does whose database is locked.
func (w *world) answerNothing(ctx context.Context) (harm, error) {
	released := make(chan struct{})
	defer close(released)
	ended, err := w.lasting(ctx, "cus_unanswered", func(r request) {
		<-released
		r.serve()
	})
	return harm{ended: ended, recovery: afterSilence}, err
}

func (w *world) refuseCustomer(ctx context.Context) (harm, error) {
	customer := "cus_regular_1"
	ended, err := w.lasting(ctx, customer, func(r request) {
		ofAnother := func(id string) bool { return w.customerOf(ctx, id) != customer }
		if len(r.identifiers) > 0 && !slices.ContainsFunc(r.identifiers, ofAnother) { // a batch fails only as a whole
			r.refuse(http.StatusInternalServerError, "")
			return
		}
		r.serve()
	})
	return harm{ended: ended, recovery: afterFailedCalls, customer: customer}, err
}

// customerOf returns the customer of an item, or "" for no identifier. A request may arrive before its producer has
// recorded the commit.
func (w *world) customerOf(ctx context.Context, identifier string) (customer string) {
	if identifier == "" {
		return ""
	}
	_ = poll(ctx, func() bool { // it fails only when the run ends
		it, known := w.truth.of(identifier)
		customer = it.Customer
		return known
	})
	return customer
}

// limitWorkers gives a backlog to a slow or overloaded receiver, which stays so. weir may take twice as long as it needs.
func (w *world) limitWorkers(ctx context.Context) (harm, error) {
	day := w.plan.BadDay
	h := harm{recovery: 2 * day.Workers.ownTime(), repeatsMost: day.Workers.Items / 10}
	var whenFull func(request)
	switch {
	case day.RetryAfter != "":
		whenFull = func(r request) { r.refuse(http.StatusTooManyRequests, day.RetryAfter) }
	case day.Kind == overloadedReceiver:
		whenFull = func(r request) { r.refuse(http.StatusServiceUnavailable, "") }
	}
	if whenFull != nil {
		h.recovery += afterFailedCalls
	}
	w.provider.receiver.behave(day.Workers.behaviour(ctx, whenFull))

	var items []Item
	for n := range day.Workers.Items {
		items = append(items, w.itemOf(fmt.Sprint("cus_backlog_", n%20)))
	}
	err := w.commitTimed(ctx, &Transaction{Items: items})
	h.ended = time.Now()
	return h, err
}

// touches reports whether the fault has touched an item itself, by the versions of its row.
func (h harm) touches(it Item, versions []*version) bool {
	switch {
	case h.owner != "":
		return slices.ContainsFunc(versions, func(v *version) bool { return v.owner == h.owner && v.commit.Before(h.ended) })
	case h.customer != "":
		return it.Customer == h.customer
	}
	return true
}
