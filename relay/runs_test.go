package relay

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// orderly is a scripted exporter that keeps order in a batch.
type orderly struct{ *scripted }

func (o orderly) KeepsOrder(lane exporter.Exporter) bool { return lane == o }

// heir embeds an exporter that keeps order, and may not keep it itself.
type heir struct{ orderly }

// ways are the kinds of exporters that send a run differently.
var ways = map[string]func(*scripted) exporter.Exporter{
	"plain":   func(s *scripted) exporter.Exporter { return s },
	"heir":    func(s *scripted) exporter.Exporter { return heir{orderly{s}} },
	"keyed":   func(s *scripted) exporter.Exporter { return keyed{s} },
	"orderly": func(s *scripted) exporter.Exporter { return orderly{s} },
}

// runOf returns a run of items with these tenants.
func runOf(tenants ...string) []machine.Item {
	run := items(tenants...)
	for i := range run {
		run[i].Follows, run[i].Untried = int64(i), true
	}
	return run
}

// outcomesOf dispatches a claim, and returns a letter for each item in the order of their ids: A for accepted, b for
// handed back, w for a retry that doesn't count, and F for all else.
func outcomesOf(t *testing.T, l *lane, c claimed) string {
	t.Helper()
	l.sender.send(t.Context(), c)
	l.sender.awaitIdle(t.Context())
	all := settled(l)
	if len(all) > 0 && all[len(all)-1].item.Followed {
		t.Error("the last settle wakes no successor")
	}
	slices.SortFunc(all, func(a, b settlement) int { return int(a.item.ID - b.item.ID) })
	var letters string
	for _, s := range all {
		switch o := s.outcome; {
		case o.Kind == exporter.Accepted:
			letters += "A"
		case o.Kind == exporter.Retry && o.Cost == machine.Unsent && o.Code == codeHandedBack && s.item.FirstAttempt:
			letters += "b"
		case o.Kind == exporter.Retry && o.Cost == machine.Waived:
			letters += "w"
		default:
			letters += "F"
		}
	}
	return letters
}

// Whatever keeps an item from being accepted, those behind it aren't sent, and lose no attempt.
func TestRunEndsAtItsFirstFailure(t *testing.T) {
	for way, wrap := range ways {
		for _, kind := range []exporter.Kind{exporter.Retry, exporter.Uncertain, exporter.Rejected, exporter.Quarantined} {
			t.Run(way+" "+kind.String(), func(t *testing.T) {
				var calls []string
				l := loose(t, wrap(&scripted{exporter.Limits{Concurrency: 4, Batch: 4, Timeout: time.Minute},
					func(_ context.Context, batch []machine.Item) []exporter.Outcome {
						outcomes, call := all(exporter.Accepted, batch), ""
						for i, it := range batch {
							if call += fmt.Sprint(it.ID); it.ID == 3 {
								outcomes[i].Kind = kind
							} else if it.ID > 3 {
								outcomes[i] = exporter.Behind()
							}
						}
						calls = append(calls, call)
						return outcomes
					}}))
				l.sender.runTime = time.Hour
				if got := outcomesOf(t, l, claimOf(runOf("a", "b", "b", "a", "c", "a"))); got != "AAFbbb" {
					t.Errorf("got %s", got)
				}
				want := "1 2 3"
				if way == "orderly" {
					want = "1234"
				}
				if got := strings.Join(calls, " "); got != want {
					t.Errorf("calls: want %s, got %s", want, got)
				}
			})
		}
	}
}

// A run ends early if it must not go on, or if one of its items can't be sent.
func TestRunIsCut(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*lane, *claimed)
		want   string
	}{
		"not at all":          {func(*lane, *claimed) {}, "AAAA"},
		"its time is over":    {func(l *lane, _ *claimed) { l.sender.runTime = -1 }, "Abbb"},
		"the relay stops":     {func(l *lane, _ *claimed) { l.sender.stopping.Store(true) }, "Abbb"},
		"its lease ends":      {func(_ *lane, c *claimed) { c.until = time.Now() }, "bbbb"},
		"a payload is unread": {func(_ *lane, c *claimed) { c.items[2].Unread = true }, "AAbb"},
		"an item is missing":  {func(_ *lane, c *claimed) { c.items = slices.Delete(c.items, 1, 2) }, "Abb"},
		"past its horizon":    {func(_ *lane, c *claimed) { c.items[1].PastHorizon = true }, "AFbb"},
	} {
		for _, way := range []string{"plain", "keyed"} {
			t.Run(way+" "+name, func(t *testing.T) {
				l := loose(t, ways[way](&scripted{exporter.Limits{Concurrency: 4, Batch: 4, Timeout: time.Second},
					func(_ context.Context, batch []machine.Item) []exporter.Outcome { return all(exporter.Accepted, batch) }}))
				l.sender.runTime = time.Hour
				c := claimOf(runOf("a", "a", "b", "a"))
				tt.change(l, &c)
				if got := outcomesOf(t, l, c); got != tt.want {
					t.Errorf("want %s, got %s", tt.want, got)
				}
			})
		}
	}
}

// If the answer to a batch is lost, only the first item of the run pays an attempt. The others may have arrived too, so
// their horizons run.
func TestLostBatchCostsOneAttempt(t *testing.T) {
	l := loose(t, orderly{&scripted{exporter.Limits{Concurrency: 1, Batch: 3, Timeout: time.Minute},
		func(_ context.Context, batch []machine.Item) []exporter.Outcome { return all(exporter.Retry, batch) }}})
	if got := outcomesOf(t, l, claimOf(runOf("a", "a", "a", "a"))); got != "Fwwb" {
		t.Errorf("got %s", got)
	}
}

// Two relays share three lines in which every seventh item fails once. No item arrives before the one before it, none
// arrives twice, and only those that failed have a second attempt.
func TestRelaysKeepOrderInRuns(t *testing.T) {
	const n, lines = 90, 3
	for _, way := range []string{"plain", "keyed", "orderly"} {
		t.Run(way, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, insertLinesSQL, "", n, lines)
			var mu sync.Mutex
			arrived, failed, followers := map[int]bool{-2: true, -1: true, 0: true}, map[int]bool{}, 0
			e := ways[way](&scripted{exporter.Limits{Concurrency: 4, Batch: 10, Timeout: 10 * time.Second},
				func(_ context.Context, batch []machine.Item) []exporter.Outcome {
					mu.Lock()
					defer mu.Unlock()
					outcomes := all(exporter.Accepted, batch)
					for i, it := range batch {
						g, _ := strconv.Atoi(it.SubjectRef)
						if it.Follows != 0 {
							followers++
						}
						switch {
						case !arrived[g-lines] && way == "orderly" && slices.ContainsFunc(batch[:i], func(b machine.Item) bool { return b.ID == it.Follows }):
							outcomes[i] = exporter.Behind()
						case !arrived[g-lines] || arrived[g]:
							t.Errorf("item %d is sent out of its order", g)
						case g%7 == 0 && !failed[g]:
							failed[g], outcomes[i] = true, exporter.Outcome{Kind: exporter.Retry, Code: "later", After: time.Millisecond}
						default:
							arrived[g] = true
						}
					}
					return outcomes
				}})
			for range 2 {
				start(t, db.URL(), e, func(c *Config) { c.Lanes[0].Order, c.Replication = machine.PerKey, nil })
			}
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: n})
			var attempts int
			if err := db.Pool().QueryRow(t.Context(), `SELECT sum(attempts) FROM weir.deliveries`).Scan(&attempts); err != nil || attempts != n+n/7 {
				t.Errorf("want %d attempts, got %d, %v", n+n/7, attempts, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if followers == 0 {
				t.Error("no run was claimed")
			}
		})
	}
}

// After a relay has died with a run, the next one sends its items in order. Each has lost one attempt, however often the
// first fails afterwards.
func TestRunOfADeadRelay(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, insertLinesSQL, "", 5, 1)
	dead := machine.Claimer{Exporter: "stripe", Owner: "dead", Order: machine.PerKey, Runs: machine.Runs{Length: 4, Items: 4}}
	if run, err := machine.NewStore(db.Pool(), machine.DefaultPolicy()).Sweep(t.Context(), dead, 0, 1); err != nil || len(run) != 4 {
		t.Fatalf("got %d items, %v", len(run), err)
	}
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, lease_expires_at = clock_timestamp() WHERE state = 'leased'`)
	p := newProvider()
	p.say(func(it *machine.Item) exporter.Outcome {
		if it.SubjectRef == "1" && it.Attempts < 4 {
			return exporter.Outcome{Kind: exporter.Retry, Code: "later", After: time.Millisecond}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	start(t, db.URL(), p, func(c *Config) { c.Lanes[0].Order, c.Replication = machine.PerKey, nil })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 5})
	var attempts string
	err := db.Pool().QueryRow(t.Context(), `SELECT string_agg(attempts::text, ' ' ORDER BY id) FROM weir.deliveries`).Scan(&attempts)
	if sent := strings.Join(p.sentInOrder(), " "); err != nil || sent != "1 1 1 2 3 4 5" || attempts != "4 2 2 2 1" {
		t.Errorf("sent %s, attempts %s, %v", sent, attempts, err)
	}
}

// If the receiver doesn't ignore repeats, a crash would leave a whole run uncertain.
func TestNoRunsWithoutRepeats(t *testing.T) {
	for _, once := range []bool{false, true} {
		l := loose(t, &scripted{exporter.Limits{Concurrency: 4, Batch: 4, Timeout: time.Minute, Once: once}, nil})
		l.order = machine.PerKey
		if runs := l.claimer.claimantWithRuns().Runs; (runs == machine.Runs{}) != once {
			t.Errorf("Once is %v, and the runs are %+v", once, runs)
		}
	}
}
