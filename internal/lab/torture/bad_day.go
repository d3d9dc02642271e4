package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/machine"
)

// BadDay is the second part of a seed. New relays with weir's default settings meet one fault, and every item's wait is
// judged. There is only one, so that nothing else can excuse a wait.
type BadDay struct {
	Kind    string
	Quiet   bool // an item comes every few seconds, and has no order_key; otherwise ten come each second
	Webhook bool // the lane's destination; otherwise it is Stripe
	Workers Workers
	// RetryAfter makes an overloaded receiver refuse with 429 and that header. Otherwise it refuses with a bare 503.
	RetryAfter string
	OldProxy   int // the status with which a moved receiver's old address responds
}

// The kinds of bad days.
const (
	killedBesideAnother = "killed-beside-another"
	killedAndRestarted  = "killed-and-restarted"
	frozenRelay         = "frozen-relay"
	cutOffRelay         = "cut-off-relay"
	postgresRestart     = "postgres-restart"
	receiverDown        = "receiver-down"
	receiverSilent      = "receiver-silent"
	oneCustomerFails    = "one-customer-fails"
	slowReceiver        = "slow-receiver"
	overloadedReceiver  = "overloaded-receiver"
)

var badDays = [...]string{
	slowReceiver, killedBesideAnother, receiverDown, frozenRelay, killedAndRestarted,
	overloadedReceiver, postgresRestart, oneCustomerFails, cutOffRelay, receiverSilent,
	movedReceiver, withdrawnPermission, switchover,
}

// drawBadDay returns the plan of a seed's bad day, or nil if the options allow none. Each kind comes in turn, first in a
// busy lane and then in a quiet one.
func drawBadDay(seed uint64, at time.Time, o Options) *Plan {
	kinds := among(badDays[:], o.Strikes)
	if len(kinds) == 0 {
		return nil
	}
	r := rand.New(rand.NewPCG(seed, 0x74696d65))
	day := &BadDay{
		Kind:    dealt(seed, kinds...),
		Quiet:   dealt(seed/uint64(len(kinds)), false, true),
		Webhook: pick(r, false, true),
	}
	p := &Plan{
		Seed:   seed,
		At:     at,
		BadDay: day,
		Live:   true, // a test key has a low rate
		Relays: pick(r, 1, 2),
		Order:  pick(r, machine.BestEffort, machine.PerKey),
		Pooler: pick(r, "", "", "", "transaction"),
	}
	switch day.Kind {
	case killedAndRestarted:
		p.Relays = 1
	case killedBesideAnother, frozenRelay, cutOffRelay:
		p.Relays = 2
	case slowReceiver:
		p.Relays = 2 // together they can fill its queue beyond their timeout
		day.Workers = pick(r,
			Workers{Count: 5, Each: 2 * time.Second, Items: 75},
			Workers{Count: 2, Each: time.Second, Items: 60},
			Workers{Count: 1, Each: time.Second, Items: 30})
	case overloadedReceiver:
		day.Webhook = true // Stripe's own refusals are among the sandbox's moods
		day.RetryAfter = pick(r, "", "1")
		day.Workers = pick(r,
			Workers{Count: 5, Each: 500 * time.Millisecond, Items: 150},
			Workers{Count: 2, Each: 500 * time.Millisecond, Items: 60})
	case movedReceiver:
		day.OldProxy = pick(r, http.StatusServiceUnavailable, http.StatusNotFound)
	case switchover:
		p.planSwitchover()
	case withdrawnPermission:
		day.Webhook = false
		p.Horizon = machine.DefaultPolicy().Horizon
	}
	return p
}

// onlyBadDays reports whether the options leave out the first part of each seed.
func (o Options) onlyBadDays() bool {
	isOther := func(kind string) bool {
		return kind != tableStalls && kind != usageGathers && !slices.Contains(badDays[:], kind)
	}
	return len(o.Strikes) > 0 && !slices.ContainsFunc(o.Strikes, isOther)
}

// badDayYAML returns a configuration that has only what has no default.
func (w *world) badDayYAML(url, replicationURL, listen string, caller int) string {
	key := w.plan.secretKey(caller)
	destination := fmt.Sprintf(`stripe: {key: %s, url: "http://%s"}`, key, w.provider.address)
	if w.plan.BadDay.Webhook {
		destination = fmt.Sprintf(`type: webhook
    webhook: {token: %s, url: "http://%s%s", networks: [127.0.0.1/32]}`, key, w.provider.address, webhookPath)
	}
	if w.plan.BadDay.Kind == switchover {
		destination += switchoverYAML
	}
	if w.plan.BadDay.Kind == tableStalls {
		destination += "\n  pings: {type: 'null'}\n" + outboxTableYAML
	}
	return fmt.Sprintf(`database:
  url: %s
  replication_url: %s
replication: {slot: %s}
http: {listen: "%s"}
lanes:
  stripe:
    order: %s
    %s
`, url, replicationURL, w.slot(), listen, w.plan.Order, destination)
}

// playBadDay plays the fault, waits for the items, and judges how long they have waited.
func (w *world) playBadDay(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.journal.note("a bad day: %+v, %d relays, order %s, pooler %q", *w.plan.BadDay, w.plan.Relays, w.plan.Order, w.plan.Pooler)
	if err := w.atWork(ctx, w.relays...); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}
	if err := w.delivers(ctx, w.aimAt("cus_first", 1, 1)); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}
	if w.plan.BadDay.Kind == switchover {
		return w.playSwitchover(ctx)
	}

	stopGauges := w.watchGauges(ctx)
	defer stopGauges()
	stopTraffic := w.traffic(ctx)
	harm, err := w.badDayFault(ctx)
	w.journal.note("the fault is over")
	if err == nil {
		err = wait.For(ctx, 2*time.Second) // for some items that come afterwards
	}
	if err := errors.Join(err, stopTraffic()); err != nil {
		return fmt.Errorf("harness: %s: %w", w.plan.BadDay.Kind, err)
	}
	w.awaitBacklog(ctx, harm)
	w.gauges.awaitLag(ctx)
	stopGauges()

	rows, err := w.finalRows(ctx)
	if err != nil {
		return err
	}
	w.checkWaits(rows, harm)
	w.checkLogs()
	if w.failed() {
		return nil
	}
	w.checkGauges(rows)
	if err := w.atWork(ctx); err != nil { // the stream comes back later than the items
		return fmt.Errorf("after the fault: %w", err)
	}
	if harm.needsNobody {
		w.checkNobodyIsNeeded(ctx)
	}
	w.checkStop(ctx)
	return nil
}

// regulars is the number of customers in the traffic of a bad day.
const regulars = 8

// traffic commits the items of an ordinary day until stop is called. A receiver with workers gets only its backlog.
func (w *world) traffic(ctx context.Context) (stop func() error) {
	day := w.plan.BadDay
	if day.Workers.Count > 0 {
		return func() error { return nil }
	}
	first, pause := time.Duration(0), 100*time.Millisecond
	if day.Quiet {
		first, pause = time.Second, 5*time.Second
	}
	n := -1
	return script.Repeat(ctx, first, pause, func() error {
		n++
		it := w.itemOf(fmt.Sprint("cus_regular_", n%regulars))
		return w.commitTimed(ctx, &Transaction{Items: []Item{it}, ViaTable: day.Kind == tableStalls})
	})
}

// itemOf returns a new item of a customer. In a busy lane each customer has a line.
func (w *world) itemOf(customer string) Item {
	it := w.aim()
	it.Customer = customer
	if !w.plan.BadDay.Quiet {
		it.Key = customer
	}
	return it
}

// awaitBacklog waits until no item is open, or until any that is has waited too long.
func (w *world) awaitBacklog(ctx context.Context, h harm) {
	lastEnqueued := time.Now()
	_ = wait.Until(ctx, 2*tick, func() (bool, error) { // checkWaits reports what is left
		if w.stopwatch.since(h.ended) > h.recovery+tick && w.stopwatch.since(lastEnqueued) > promptly+tick {
			return true, nil
		}
		var open bool
		err := w.db().QueryRow(ctx, `SELECT EXISTS (SELECT FROM weir.deliveries WHERE open) OR EXISTS (TABLE public.events)`).Scan(&open)
		return err == nil && !open, nil
	})
}
