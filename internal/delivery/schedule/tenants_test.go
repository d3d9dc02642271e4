package schedule

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// This file has troubles that concern some tenants, or a share of the calls. They must delay nobody else.

// stream returns the items of a tenant that enqueues so many at each multiple of gap.
func stream(tenant string, together int, from, gap, until time.Duration) (items []simItem) {
	for at := from; at < until; at += gap {
		items = append(items, slices.Repeat([]simItem{{tenant: tenant, enqueued: at}}, together)...)
	}
	return items
}

// withOthers adds items, and those of 19 other tenants, each of which enqueues one at every gap for a minute.
func (s *simulation) withOthers(items []simItem, gap time.Duration) {
	for i := range 19 {
		items = append(items, stream(fmt.Sprint("other", i), 1, time.Duration(i)*gap/19, gap, time.Minute)...)
	}
	slices.SortStableFunc(items, func(a, b simItem) int { return cmp.Compare(a.enqueued, b.enqueued) })
	s.add(items...)
}

func (s *simulation) othersWait() (longest time.Duration) {
	for _, it := range s.items {
		if it.tenant[0] == 'o' {
			longest = max(longest, cmp.Or(it.accepted, s.at)-it.enqueued)
		}
	}
	return longest
}

// limitWindows lets the receiver take so many calls of each party in each window. It counts the others in refused.
func (s *simulation) limitWindows(party func(*simItem) (name string, calls int), window time.Duration, namesTime bool) {
	taken := map[string]int{}
	s.fault = func(item int, at time.Duration) *exporter.Outcome {
		name, calls := party(s.items[item])
		name = fmt.Sprint(name, "/", int(at/window))
		if taken[name]++; taken[name] <= calls {
			return nil
		}
		s.refused++
		o := tooMany
		if namesTime {
			o.Pause = (window - at%window + second - 1).Truncate(second)
			o.After = s.jitter(o.Pause)
		}
		return &o
	}
}

func TestLimitedTenantsDelayNoOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		bulks, calls  int
		window        time.Duration
		bare, keyed   bool
		othersEnqueue time.Duration
	}{
		"100 in 20 s":          {bulks: 1, calls: 100, window: 20 * second},
		"with keys":            {bulks: 1, calls: 100, window: 20 * second, keyed: true},
		"three tenants":        {bulks: 3, calls: 100, window: 20 * second},
		"the others are quiet": {bulks: 1, calls: 100, window: 20 * second, othersEnqueue: 5 * time.Minute},
		"two in a second":      {bulks: 2, calls: 2, window: second},
		"none at all":          {bulks: 1, window: 5 * second},
		"without Retry-After":  {bulks: 1, calls: 100, window: 20 * second, bare: true},
	} {
		for _, service := range []time.Duration{10 * ms, 500 * ms} {
			for relays := 1; relays <= 2; relays++ {
				s := newSimulation(webhookLimits, relays, receiver{workers: many, service: service})
				s.limitWindows(func(it *simItem) (string, int) {
					if it.tenant[0] == 'o' {
						return it.tenant, many
					}
					return it.tenant, tt.calls
				}, tt.window, !tt.bare)
				var bulk []simItem
				for i := range 600 * tt.bulks {
					it := simItem{tenant: fmt.Sprint("bulk", i/600), enqueued: 2 * second}
					if tt.keyed {
						it.key = fmt.Sprint(i)
					}
					bulk = append(bulk, it)
				}
				s.withOthers(bulk, cmp.Or(tt.othersEnqueue, second))
				s.run(10 * time.Minute)
				t.Logf("%s, %v, %d relays: the others wait %v; all take %v, with %d refusals", name, service, relays, s.othersWait(), s.at, s.refused)
				if s.othersWait() > 5*second {
					t.Error("the others wait for too long")
				}
				if tt.calls > 0 && s.at > 2*tt.window*time.Duration(600/tt.calls) {
					t.Error("the limited tenants get less than half of their rate")
				}
			}
		}
	}
}

// A limit for all tenants together costs a few calls in each window, however many tenants there are.
func TestLimitForAllTenantsIsRespected(t *testing.T) {
	for _, tenants := range []int{1, 20, 600} {
		for relays := 1; relays <= 2; relays++ {
			const windows = 6
			s := newSimulation(webhookLimits, relays, receiver{workers: many, service: tick})
			s.limitWindows(func(*simItem) (string, int) { return "", 100 }, 20*second, true)
			for i := range 100 * windows {
				s.add(simItem{tenant: fmt.Sprint(i % tenants)})
			}
			s.run(time.Hour)
			t.Logf("%d tenants, %d relays: %v, %d refusals", tenants, relays, s.at, s.refused)
			// Those in flight, and one after each of the waits that double up to the window.
			if most := (windows - 1) * relays * (webhookLimits.Concurrency + 7); s.refused > most || s.at > windows*25*second {
				t.Errorf("want at most %d refusals, and no idle window", most)
			}
		}
	}
}

// unavailableFor returns a webhook's outcome of a 503 or 423 with Retry-After.
func unavailableFor(code string, asked time.Duration) *exporter.Outcome {
	o := inASecond
	o.Code = code
	o.Pause = asked
	o.After = asked
	return &o
}

func TestUnavailableTenantDelaysNoOthers(t *testing.T) {
	for _, code := range []string{codeUnavailable, "http_423"} {
		for relays := 1; relays <= 2; relays++ {
			s := newSimulation(webhookLimits, relays, receiver{workers: many, service: 10 * ms})
			s.fault = func(item int, _ time.Duration) *exporter.Outcome {
				if s.items[item].tenant != "down" {
					return nil
				}
				s.refused++
				return unavailableFor(code, 30*second)
			}
			s.withOthers(stream("down", 1, 0, second, time.Minute), second)
			s.run(2 * time.Minute)
			if s.othersWait() > second || s.refused > 4*relays*webhookLimits.Initial {
				t.Errorf("%s, %d relays: the others wait %v, with %d refusals", code, relays, s.othersWait(), s.refused)
			}
		}
	}
}

// A receiver that is down for all gets a few calls, and all items soon after the time that it has named.
func TestMaintenanceIsRespected(t *testing.T) {
	const from, until = 10 * second, 310 * second
	for relays := 1; relays <= 2; relays++ {
		s := newSimulation(webhookLimits, relays, receiver{workers: many, service: 10 * ms})
		s.fault = func(_ int, at time.Duration) *exporter.Outcome {
			if at < from || at >= until {
				return nil
			}
			s.refused++
			return unavailableFor(codeUnavailable, until-at)
		}
		s.withOthers(nil, second)
		// One call after each of the waits that double from ProbeEvery, and the jitter of the tenants that got those.
		if s.run(time.Hour); s.refused > 12*relays || s.at > until+(until-from)/4+5*second {
			t.Errorf("%d relays: done after %v, with %d refusals", relays, s.at, s.refused)
		}
	}
}

func TestManyKeysGiveATenantNoMoreTurns(t *testing.T) {
	for relays := 1; relays <= 2; relays++ {
		s := newSimulation(webhookLimits, relays, receiver{workers: many, service: second})
		bulk := stream("bulk", 150, 0, second, 30*second)
		for i := range bulk {
			bulk[i].key = fmt.Sprint(i)
		}
		s.withOthers(bulk, 2*second)
		s.run(time.Minute + 10*second)
		t.Logf("%d relays: the others wait %v", relays, s.othersWait())
		if s.othersWait() > 5*second {
			t.Error("that is too long")
		}
	}
}

// Items that a proxy's healthy backends take wait about as long whether its dead one causes 503 or 502. If half of
// the calls fail, the limit still falls at times: see passingShare.
func TestDeadBackendLowersNoLimit(t *testing.T) {
	badGateway := crashed
	badGateway.Code = codeBadGateway
	for backends, margin := range map[int]time.Duration{5: 2 * second, 3: 4 * second} {
		for variant := range 16 {
			relays, atRandom, together := 1+variant&1, variant&2 != 0, 1+variant&4*6
			distance := time.Duration(variant&8) * 5 * ms
			wait := func(o *exporter.Outcome) (longest time.Duration) {
				s := newSimulation(webhookLimits, relays, receiver{workers: many, service: 300 * ms, spread: 0.1, distance: distance})
				random := rand.New(rand.NewPCG(1, 2))
				failed := map[int]bool{}
				calls := 0
				s.fault = func(item int, _ time.Duration) *exporter.Outcome {
					if calls++; atRandom {
						calls = random.Int()
					}
					if calls%backends != 0 {
						return nil
					}
					failed[item] = true
					return o
				}
				s.add(stream("t", together, 0, time.Duration(together)*40*ms, time.Minute)...)
				s.run(5 * time.Minute)
				for _, it := range s.items {
					if !failed[it.id] {
						longest = max(longest, cmp.Or(it.accepted, s.at)-it.enqueued)
					}
				}
				return longest
			}
			got, usual := wait(&unavailable), wait(&badGateway)
			t.Logf("%d backends, %d relays, at random %v, %d together, %v away: %v, and %v with 502", backends, relays, atRandom, together, distance, got, usual)
			if got > usual+margin {
				t.Error("that is too long")
			}
		}
	}
}
