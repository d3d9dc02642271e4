package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// noteRests keeps the rest that the latest pass has stored.
const noteRests = `
CREATE TABLE public.rests AS SELECT interval '0' AS rest;
CREATE FUNCTION public.note_rest() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE public.rests SET rest = new.rests_until - clock_timestamp();
    RETURN NULL;
END $$;
CREATE TRIGGER note_rest AFTER UPDATE OF cut ON weir.cursors FOR EACH ROW EXECUTE FUNCTION public.note_rest()`

// warmUp has the connection prepare the statements of a pass.
func (w *woken) warmUp() {
	for range 3 {
		w.event("weir.usage", "sum")
	}
}

// nextLook returns when the stream's next move would have the relay look for usage.
func (w *woken) nextLook() time.Time {
	w.counter.Interval = time.Second
	w.counter.plan().Streamed()
	at, _ := w.counter.plan().NextLook(time.Time{})
	return at
}

// The bounds follow from the time that has passed, so they hold on a machine of any speed.
func TestWireIsNoWork(t *testing.T) {
	const distance = 25 * time.Millisecond
	db := pgtest.Migrated(t)
	db.Exec(t, earlyMeters)
	db.Exec(t, noteRests)
	w := newWoken(t, db, db.URL())
	w.warmUp()
	w.wire.Proxy.Put(proxy.Harm{Delay: distance}, proxy.ToServer)
	began := time.Now()
	start := w.wire.Trips(func() { w.counter = w.newCounter() }) // the first one has paid for preparing the statements
	sent := time.Now()
	wire := time.Duration(w.event("weir.usage", "sum")) * distance

	var rest time.Duration
	if err := db.Pool().QueryRow(t.Context(), `SELECT rest FROM public.rests`).Scan(&rest); err != nil {
		t.Fatal(err)
	}
	if work := time.Since(sent) - wire; rest > work {
		t.Errorf("relays rest for %v after %v of work at most", rest, work)
	}
	work := time.Since(began) - wire - time.Duration(start)*distance
	paid := w.nextLook().Sub(sent) - wire // no look comes before the pass has ended, however little it has worked
	if paid > 10*work {
		t.Errorf("it takes %v to pay for %v of work at most", paid, work)
	}
}

// The rest that a pass stores runs out during such a commit, and the budget has saved enough for it.
func TestSlowCommitIsFollowedByAPause(t *testing.T) {
	const commitTakes = 100 * time.Millisecond
	db := pgtest.Migrated(t)
	db.Exec(t, earlyMeters)
	w := newWoken(t, db, db.URL())
	w.warmUp()
	w.counter = w.newCounter()
	db.Exec(t, `
CREATE FUNCTION public.linger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.1); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER linger AFTER UPDATE OF cut ON weir.cursors INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.linger()`)
	began := time.Now()
	w.event("weir.usage", "sum")
	if pause := w.nextLook().Sub(began); pause < 2*commitTakes {
		t.Errorf("the next look may come %v after a pass began whose commit took %v", pause, commitTakes)
	}
}
