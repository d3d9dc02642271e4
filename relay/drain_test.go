package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// stands checks that exactly these items are in these states now.
func stands(t *testing.T, db *pgtest.DB, want map[machine.State]int) {
	t.Helper()
	if got, err := states(t.Context(), db.Pool()); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("want %v, got %v, %v", want, got, err)
	}
}

// everyKind gives each fifth item the same kind of outcome. Retries are due in an hour.
func everyKind(it *machine.Item) exporter.Outcome {
	kinds := []exporter.Kind{exporter.Accepted, exporter.Retry, exporter.Uncertain, exporter.Rejected, exporter.Quarantined}
	return exporter.Outcome{Kind: kinds[it.ID%5], Code: "scripted", After: time.Hour}
}

func TestDrainSendsWhatIsDue(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch = 3
	p.say(everyKind)
	r := build(t, db.URL(), p, nil)
	open, err := db.Pool().Begin(t.Context()) // Drain doesn't wait for a producer that hasn't committed
	if err != nil {
		t.Fatal(err)
	}
	defer open.Rollback(t.Context())
	if _, err := open.Exec(t.Context(), insertSQL, "open", 1); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("broken")
	got, err := r.Drain(t.Context(), func(context.Context) error { enqueue(t, db.Pool(), "", 250); return broken })
	if want := (PassResult{Claimed: 250, Accepted: 50, Retried: 50, Uncertain: 50, Rejected: 50, Quarantined: 50}); got != want || !errors.Is(err, broken) {
		t.Errorf("want %+v and the error of first, got %+v, %v", want, got, err)
	}
	stands(t, db, map[machine.State]int{machine.Pending: 50, machine.Accepted: 50, machine.Uncertain: 50, machine.Rejected: 50, machine.Quarantined: 50})
	if got, err := r.Drain(t.Context()); got != (PassResult{}) || err != nil {
		t.Errorf("with nothing due: got %+v, %v", got, err)
	}
	var left int
	err = db.Pool().QueryRow(t.Context(), `SELECT (SELECT count(*) FROM weir.relays) + count(*) FROM pg_replication_slots WHERE database = current_database()`).Scan(&left)
	if err != nil || left != 0 {
		t.Errorf("want neither a relay nor a slot left, got %d, %v", left, err)
	}
}

// Items that wait for others, in a line or for their key, aren't left behind.
func TestDrainSendsWhatWaitsItsTurn(t *testing.T) {
	for _, order := range machine.Orders {
		t.Run(string(order), func(t *testing.T) {
			db := pgtest.Migrated(t)
			p := newProvider()
			r := build(t, db.URL(), keyedProvider{p}, func(c *Config) { c.Lanes[0].Order = order })
			db.Exec(t, insertLinesSQL, "", 60, 12)
			if got, err := r.Drain(t.Context()); got.Accepted != 60 || err != nil {
				t.Errorf("want 60 accepted, got %+v, %v", got, err)
			}
			stands(t, db, map[machine.State]int{machine.Accepted: 60})
			if times, _ := p.most(); times != 1 {
				t.Errorf("an item was sent %d times", times)
			}
		})
	}
}

// An outage ends the lane before its backlog has used attempts. Other lanes are drained, and a later call sends the rest.
func TestDrainGivesUpInAnOutage(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Concurrency, p.limits.Batch = 1, 1
	p.say(func(*machine.Item) exporter.Outcome {
		return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "down", After: time.Hour}
	})
	r := build(t, db.URL(), p, func(c *Config) { c.Lanes = append(c.Lanes, LaneConfig{Name: "other", Exporter: newProvider()}) })
	enqueue(t, db.Pool(), "", 50)
	db.Exec(t, `SELECT weir.enqueue('t', 'r', 'test', '1', '{}', exporter => 'other')`)
	if _, err := r.Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "lane stripe: can't send (unreachable)") {
		t.Errorf("want the lane and its trouble named, got %v", err)
	}
	stands(t, db, map[machine.State]int{machine.Pending: 50, machine.Accepted: 1})
	if _, items := p.most(); items > 2*outageAfter {
		t.Errorf("%d items were sent into the outage", items)
	}
	p.say(nil)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = now() WHERE open`)
	if _, err := r.Drain(t.Context()); err != nil {
		t.Error(err)
	}
	stands(t, db, map[machine.State]int{machine.Accepted: 51})
}

func TestDrainWaitsForRateLimits(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Concurrency, p.limits.Batch = 1, 1
	var calls atomic.Int64
	p.say(func(*machine.Item) exporter.Outcome {
		if n := calls.Add(1); n == 1 || n == 4 {
			return exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, All: true, Code: "slower", After: time.Nanosecond}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	enqueue(t, db.Pool(), "", 6)
	got, err := build(t, db.URL(), p, nil).Drain(t.Context())
	if want := (PassResult{Claimed: 8, Accepted: 6, Retried: 2}); got != want || err != nil {
		t.Errorf("want %+v, got %+v, %v", want, got, err)
	}
}

func TestDrainSaysWhyItemsAreLeft(t *testing.T) {
	for want, prepare := range map[string]func(t *testing.T, db *pgtest.DB, p *provider, stop func()){
		"is blocked by item 1": func(_ *testing.T, _ *pgtest.DB, p *provider, _ func()) {
			p.say(func(*machine.Item) exporter.Outcome { return exporter.Outcome{Kind: exporter.Rejected, Code: "no"} })
		},
		"context canceled": func(_ *testing.T, _ *pgtest.DB, p *provider, stop func()) {
			p.during = func(context.Context, []machine.Item) { stop() }
		},
		"give both relays the same destination": func(t *testing.T, db *pgtest.DB, _ *provider, _ func()) { // relays that would send to different places
			other := build(t, db.URL(), placed{newProvider(), map[string]string{"url": "there"}}, func(c *Config) { c.Owner = "other" })
			if err := other.peers.Report(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
		"traceparent does not exist": func(t *testing.T, db *pgtest.DB, _ *provider, _ func()) {
			db.Exec(t, `ALTER TABLE weir.outbox RENAME COLUMN traceparent TO hidden`)
		},
	} {
		t.Run(want, func(t *testing.T) {
			db := pgtest.Migrated(t)
			p := newProvider()
			enqueue(t, db.Pool(), "", 3)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			prepare(t, db, p, stop)
			r := build(t, db.URL(), placed{p, map[string]string{"url": "here"}}, func(c *Config) { c.Lanes[0].Order, c.Grace = machine.StopTheLine, patience })
			if _, err := r.Drain(ctx); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v", err)
			}
			if got, err := states(t.Context(), db.Pool()); err != nil || got[machine.Pending] == 0 || got[machine.Leased] > 0 {
				t.Errorf("want items pending and none leased, got %v, %v", got, err)
			}
		})
	}
}
