package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// A blow is the one major strike of a seed of make chaos. It may lose commits or replace the server, so no history of
// the rows exists, and only the judge decides.
type blow struct {
	kind string
	days int // how many pass: one during the blow, and another before a person settles uncertain items
}

// The seed's last digit selects its blow.
var blows = []blow{
	{"none", 0}, {"failover", 0}, {"restore", 2}, {"cutover", 0}, {"staging", 2},
	{"copy-back", 2}, {"night", 2}, {"pooler", 0}, {"slow-answers", 0}, {"failing-customer", 0},
}

// minorStrikes come before and after a blow.
var minorStrikes = []string{"kill", "freeze-long", "cut-all", "crash-postgres", "storm"}

// longLease is the lease in a plan with a blow: twice the timeout of a call, which may last through a failover.
const longLease = 8 * time.Second

// drawBlow returns the plan of a seed of make chaos.
func drawBlow(seed uint64, o Options) *Plan {
	r := rand.New(rand.NewPCG(seed, 1))
	b := dealt(seed, blows...)
	p := &Plan{Seed: seed, Blow: b.kind, Days: b.days, Live: true, Relays: 1 + r.IntN(3), Calls: pick(r, 0, 8)}
	if o.Relays > 0 {
		p.Relays = o.Relays
	}
	if variant(p, false, true) {
		p.Poisoned = r.IntN(2)
		p.Deleted = p.Poisoned == 0
	}
	var middle []Strike
	switch b.kind {
	case "none":
	case "pooler":
		p.Pooler = "session"
	case "failing-customer":
		p.Poisoned, p.Deleted = 1, false
	case "failover":
		p.Relays, p.Calls = max(p.Relays, 2), 0 // one has calls in flight, the other finds the later items
		fallthrough
	default:
		middle = append(middle, p.strike(r, b.kind))
	}
	minor := func() Strike { return p.strike(r, pick(r, minorStrikes...)) }
	p.Tracks = [][]Strike{append(append([]Strike{minor(), minor()}, middle...), minor())}
	return p
}

// variant selects by the seed's tens digit, so that the variants of a blow take turns.
func variant[T any](p *Plan, all ...T) T { return dealt(p.Seed/uint64(len(blows)), all...) }

// failing returns the customers for whom the provider fails until the end.
func (p *Plan) failing() []string {
	if p.Blow != "" && (p.Poisoned > 0 || p.Deleted) {
		return []string{"cus_0"}
	}
	return nil
}

// blowYAML returns a configuration that is close to weir's defaults.
func (w *world) blowYAML(url, replicationURL, listen string, caller int) string {
	return fmt.Sprintf(`database:
  url: %s
  replication_url: %s
policy: {lease: %s, backoff_base: 200ms, backoff_max: 1s}
relay: {poll_interval: 200ms, sweep_interval: 3s}
http: {listen: "%s"}
lanes:
  stripe:
    stripe: {key: %s, url: "http://%s", timeout: %s, rate_limit_delay: 300ms, concurrency: %d}
`, url, replicationURL, longLease, listen, w.plan.secretKey(caller), w.provider.address, longLease/2, w.plan.Calls)
}

// playBlow plays a plan with a blow, ends all faults, and asks the judge.
func (w *world) playBlow(ctx context.Context) {
	w.weather()
	stop := w.trickle(ctx)
	w.strikes(ctx, w.plan.Tracks[0])
	if stop(); w.failed() {
		return
	}
	w.weather()
	w.revive()
	if err := w.adopt(ctx); err != nil {
		w.fail("adopt: %w", err)
	}
	w.journal.note("all faults are over")
	err := wait.For(ctx, 2*time.Second)
	if err == nil {
		err = w.burst(ctx, 40, true)
	}
	if err != nil {
		w.fail("producers can't enqueue any more: %w", err)
	}
	w.checkPromises(ctx, w.arena.options.Patience)
	if !w.failed() && w.plan.Days > 0 {
		if err := w.morning(ctx); err != nil {
			w.fail("the next day: %w", err)
		}
		w.checkPromises(ctx, w.arena.options.Patience)
	}
	w.checkLogs()
}

// morning lets a day pass, and then weir recover settles the items that the provider's sums decide.
func (w *world) morning(ctx context.Context) error {
	if err := w.dayLater(ctx); err != nil {
		return err
	}
	var shown struct{ Token string }
	if err := w.weir(ctx, &shown, "recover"); err != nil {
		return err
	}
	if shown.Token != "" {
		if _, err := w.command(ctx, nil, "recover", "--yes", shown.Token, "--may-bill-twice", "--actor", person, "--reason", "the sums prove it"); err != nil {
			return err
		}
	}
	return wait.For(ctx, 2*time.Second)
}

// signalAll sends a signal to each relay that runs.
func (w *world) signalAll(s syscall.Signal) {
	for _, r := range w.relays {
		if _, err := r.signal(s); err != nil {
			w.journal.note("relay %d: %v", r.index, err)
		}
	}
}

// freezeLong freezes a relay, maybe for longer than its lease. The run continues meanwhile.
func (w *world) freezeLong(r *relay, d time.Duration) error {
	if sent, _ := r.signal(syscall.SIGSTOP); sent {
		time.AfterFunc(d, func() { _, _ = r.signal(syscall.SIGCONT) }) // it may have ended
	}
	return nil
}
