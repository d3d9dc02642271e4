// Package fanout has one test: the same items go to every destination at once, while relays are killed and brokers restarted.
package fanout

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// items is how many go to each destination. Their values are 1 to items.
var items = effort.Pick(2_000, 10_000)

func TestEveryDestinationAppliesEachItemOnce(t *testing.T) {
	pgtest.Long(t)
	s := newScene(t)
	s.killBeforeSettling(items * 2 / 10)
	for round := range 2 {
		s.restartDestinations(items*3/10, items/10)
		s.kill(round) // the other one goes on
		s.start(round)
	}
	s.await("all items are settled", func() error { return s.none(`open`) })
	check(t, s.none(`state <> 'accepted'`))
	for _, d := range s.destinations {
		s.await(d.lane+" has all items", func() error { return atLeast(d.count(), items) })
		if d.repeated != nil {
			s.await(d.lane+" has ignored a repeated item", func() error { return atLeast(d.repeated(), 1) })
		}
		times := map[string]int{}
		for _, value := range d.values() {
			times[value]++
		}
		for n := 1; n <= items; n++ {
			if got := times[fmt.Sprint(n)]; got != 1 || len(times) != items {
				t.Fatalf("%s has applied item %d %d times, and %d different ones", d.lane, n, got, len(times))
			}
		}
		t.Logf("%s: %d items needed another attempt", d.lane, s.count(d, `attempts > 1`))
	}
}

// killBeforeSettling enqueues the first n items, and kills both relays at the worst moment: each destination has items of which the
// database doesn't know that. So each gets some items twice.
func (s *scene) killBeforeSettling(n int) {
	tx, err := s.db.Pool().Begin(s.t.Context())
	check(s.t, err)
	defer tx.Rollback(context.Background()) //nolint:errcheck // it only holds the lock
	_, err = tx.Exec(s.t.Context(), `SELECT pg_advisory_xact_lock(1)`)
	check(s.t, err)
	s.enqueue(n)
	for _, d := range s.destinations {
		s.await(d.lane+" has items that aren't settled", func() error { return atLeast(d.count(), 1) })
	}
	for i := range s.relays {
		s.kill(i)
		s.start(i)
	}
}

// stallSQL keeps items from being accepted while the test holds a lock. A statement that has waited fails: Postgres would
// finish it even for a relay that is dead.
const stallSQL = `
CREATE FUNCTION public.stall() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NOT pg_try_advisory_xact_lock_shared(1) THEN
        PERFORM pg_advisory_xact_lock_shared(1);
        PERFORM pg_terminate_backend(pg_backend_pid());
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER stall BEFORE UPDATE ON weir.deliveries FOR EACH ROW WHEN (NEW.state = 'accepted') EXECUTE FUNCTION public.stall()`

// restartDestinations enqueues items, cuts each destination off as soon as it has taken some, and restarts it. More items come
// during the outage, which lasts until the lane has met it.
func (s *scene) restartDestinations(before, during int) {
	accepted := map[*destination]int{}
	for _, d := range s.destinations {
		accepted[d] = s.count(d, `state = 'accepted'`)
	}
	s.enqueue(before)
	up := slices.Clone(s.destinations)
	s.await("all lanes deliver", func() error {
		up = slices.DeleteFunc(up, func(d *destination) bool {
			delivers := s.count(d, `state = 'accepted'`) > accepted[d]
			if delivers {
				d.door.Lead("")
			}
			return delivers
		})
		if len(up) > 0 {
			return fmt.Errorf("%s doesn't", up[0].lane)
		}
		return nil
	})
	s.enqueue(during)
	restart := func(d *destination) {
		s.await(d.lane+" meets the outage", func() error { return atLeast(s.count(d, `open AND last_error IS NOT NULL`), 1) })
		d.door.Lead(d.restart())
		s.t.Log(time.Now().Format(time.TimeOnly), d.lane, "has restarted")
	}
	for _, d := range s.destinations {
		if d.lane == "rabbitmq" {
			defer restart(d) // it takes far longer than all others, which catch up meanwhile
		} else {
			restart(d)
		}
	}
}
