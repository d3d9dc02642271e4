package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
)

// This file has the producers and the provider's faults of a plan with a blow.

// transactionTimeout limits how long a producer waits for the database.
const transactionTimeout = 5 * time.Second

// fresh returns an item with usage of a few minutes ago. Its value is unique.
func (w *world) fresh() Item {
	it := w.aim()
	it.Meter, it.At = meters[it.Value%len(meters)], w.arena.calendar.now().Add(-10*time.Minute)
	return it
}

// trickle starts three producers, which use the documented statements and never repeat a transaction that fails. They
// write until the returned function is called.
func (w *world) trickle(ctx context.Context) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for i, sql := range []string{w.arena.pages.insert, w.arena.pages.insert, enqueueSQL} {
		r := rand.New(rand.NewPCG(w.plan.Seed, 100+uint64(i)))
		var made []Item
		items := func(n int) (items []Item) {
			for range n {
				it := w.fresh()
				it.Customer = fmt.Sprintf("cus_%d", r.IntN(customers))
				items, made = append(items, it), append(made, it)
			}
			return items
		}
		earlier := func() Item {
			if it := pick(r, made...); w.arena.calendar.now().Sub(it.At) < day/2 {
				return it
			}
			return items(1)[0] // the provider may have forgotten the other one
		}
		all.Go(func() {
			for pause := time.Duration(0); wait.For(running, pause) == nil; {
				w.quiet.RLock()
				tx := drawTransaction(r, items, earlier)
				tx.SQL, pause = sql, tx.Pause
				bounded, cancel := context.WithTimeout(ctx, transactionTimeout)
				_ = w.attempt(bounded, &tx) // the judge's journal has the outcome
				cancel()
				w.quiet.RUnlock()
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// burst commits n items at once, each for another customer, like a batch job.
func (w *world) burst(ctx context.Context, n int, last bool) error {
	ctx, cancel := context.WithTimeout(ctx, transactionTimeout)
	defer cancel()
	tx := Transaction{SQL: w.arena.pages.insert, Last: last}
	for range n {
		tx.Items = append(tx.Items, w.fresh())
	}
	w.journal.note("a burst of %d items", n)
	return w.commit(ctx, &tx)
}

// weather replaces the faults that meter events meet.
func (w *world) weather(rules ...fault.Rule) {
	w.provider.ClearFaults()
	rules = append(w.plan.poison(), rules...)
	for i := range rules {
		rules[i].Match.Method = http.MethodPost
	}
	w.addFaults(rules)
}

// often returns a rule for some calls in a hundred.
func often(percent int, a fault.Action) fault.Rule {
	return fault.Rule{Match: fault.Match{Probability: float64(percent) / 100}, Action: a}
}

// sluggish returns rules by which each response takes between half of d and d.
func sluggish(d time.Duration) (rules []fault.Rule) {
	for i, percent := range []int{25, 33, 50, 100} {
		rules = append(rules, often(percent, fault.Action{Kind: fault.Delay, When: fault.After, Delay: d - time.Duration(i)*d/6}))
	}
	return rules
}

var (
	resetAfter  = fault.Action{Kind: fault.Reset, When: fault.After}
	failAfter   = fault.Action{Kind: fault.Fail, When: fault.After}
	hangAfter   = fault.Action{Kind: fault.Hang, When: fault.After}
	unavailable = fault.Action{Kind: fault.Status, HTML: true}
	limited     = fault.Action{Kind: fault.RateLimit, Reason: "global-rate"}
)

// storm gives the provider many faults at once, until the weather changes.
func (w *world) storm(ctx context.Context, s Strike) error {
	r := rand.New(rand.NewPCG(w.plan.Seed, uint64(s.N)))
	rules := []fault.Rule{often(1+r.IntN(3), hangAfter), often(1+r.IntN(2), fault.Action{Kind: fault.Status, Status: http.StatusUnauthorized})}
	for _, a := range []fault.Action{{Kind: fault.Reset}, resetAfter, limited, unavailable, failAfter} {
		rules = append(rules, often(1+r.IntN(14), a))
	}
	w.weather(append(rules, sluggish(s.For*2/3)...)...)
	return wait.For(ctx, 3*s.For)
}

// slowAnswers makes each response take seconds.
func (w *world) slowAnswers(ctx context.Context) error {
	w.weather(sluggish(3 * time.Second)...)
	defer w.weather()
	return wait.For(ctx, 4*time.Second)
}

// lull waits until no meter event has been on its way for a while.
func (w *world) lull(ctx context.Context, d time.Duration) error {
	return wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
		w.provider.mu.Lock()
		defer w.provider.mu.Unlock()
		for _, calls := range w.provider.calls {
			for _, c := range calls {
				if c.ended.IsZero() || time.Since(c.ended) < d {
					return false, nil
				}
			}
		}
		return true, nil
	})
}
