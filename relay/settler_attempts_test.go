package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// failsOnce is a provider that fails the first attempt of item 2.
func failsOnce() *provider {
	p := newProvider()
	p.say(func(it *machine.Item) exporter.Outcome {
		if it.ID == 2 && it.FirstAttempt {
			return exporter.Outcome{Kind: exporter.Retry, Code: "http_500", After: time.Nanosecond}
		}
		return exporter.Outcome{Kind: exporter.Accepted, Ref: "req"}
	})
	return p
}

func TestLaneChoosesItsHistory(t *testing.T) {
	const setbacks = "2/1 retry http_500, 2/2 accepted req"
	for keeps, want := range map[machine.History]string{"": setbacks, machine.AllAttempts: "1/1 accepted req, " + setbacks, machine.NoAttempts: ""} {
		t.Run(string(keeps), func(t *testing.T) {
			db := pgtest.Migrated(t)
			enqueue(t, db.Pool(), "", 2)
			start(t, db.URL(), failsOnce(), func(c *Config) { c.Replication, c.Owner, c.Lanes[0].History = nil, "me", keeps })
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 2})
			var got string
			var whole bool
			err := db.Pool().QueryRow(t.Context(), `
SELECT coalesce(string_agg(format('%s/%s %s %s%s', item_id, number, outcome, code, provider_ref), ', ' ORDER BY item_id, number), ''),
       bool_and(seconds > 0 AND claimed_at <= at AND relay = 'me' AND may_have_arrived) IS NOT false
  FROM weir.attempts`).Scan(&got, &whole)
			if err != nil || got != want || !whole {
				t.Errorf("want %q, got %q, whole %v, %v", want, got, whole, err)
			}
		})
	}
}

func TestDeliveryNeedsNoHistory(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `DROP TABLE weir.attempts`)
	enqueue(t, db.Pool(), "", 2)
	start(t, db.URL(), failsOnce(), func(c *Config) { c.Replication = nil })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 2})
}

func TestUnsentItemsInHistory(t *testing.T) {
	h := attemptLog{keeps: machine.AllAttempts}
	if h.records(&settlement{outcome: handedBack(0, "")}) {
		t.Error("an item that was handed back has an attempt")
	}
	for _, o := range []exporter.Outcome{exhausted("horizon"), {Kind: exporter.Retry, Cost: machine.Unsent}, {Kind: exporter.Quarantined}} {
		if s := (&settlement{outcome: o}); !h.records(s) || s.attempt("").MayHaveArrived {
			t.Errorf("want %+v recorded as not sent", o)
		}
	}
}

// BenchmarkHistory drains a backlog of items that are all accepted at once.
func BenchmarkHistory(b *testing.B) {
	for _, keeps := range machine.Histories {
		b.Run(string(keeps), func(b *testing.B) {
			db := pgtest.Migrated(b)
			db.Exec(b, insertSQL, "", b.N)
			r, err := New(Config{Pool: pgtest.Open(b, db.URL(), machine.SessionParameters()), Logger: quiet(),
				Lanes: []LaneConfig{{Name: "stripe", Exporter: null.Exporter{}, History: keeps}}})
			if err != nil {
				b.Fatal(err)
			}
			b.ResetTimer()
			if got, err := r.Drain(b.Context()); err != nil || got.Accepted != b.N {
				b.Fatalf("got %+v, %v", got, err)
			}
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "items/s")
		})
	}
}
