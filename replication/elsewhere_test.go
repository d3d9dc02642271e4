package replication

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Nothing that has to be in a publication keeps the slot going. All that is written is in another database,
// which the slot never hears of, and the server forgets its log all the same.
func TestBusyDatabaseBesideAnIdleOne(t *testing.T) {
	pgtest.Long(t)
	r := setUp(t).start().streaming()
	other := pgtest.New(t)
	other.Exec(t, `CREATE TABLE busy AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)`)
	target := r.walPosition()
	r.eventually(func() error {
		// The server moves what it retains where it has written which transactions run.
		other.Exec(t, `CHECKPOINT`)
		slot := r.slot()
		if from := slot.ServerLSN - LSN(slot.RetainedBytes); slot.Confirmed < target || from < target {
			return fmt.Errorf("slot confirmed %s and retains the log from %s, not yet %s", slot.Confirmed, from, target)
		}
		return nil
	})
	if n := r.log.count(); n != 0 {
		t.Errorf("%d changes, want none", n)
	}
	r.stop()
}

// Inserts into an application's table are announced if it is in the publication, and are no changes of items.
func TestForeignInserts(t *testing.T) {
	r := setUp(t)
	var announced atomic.Int32
	r.config.OnInsert = func(uint32) { announced.Add(1) }
	r.start().streaming()
	r.exec(`CREATE TABLE public.orders (id int PRIMARY KEY, note text); INSERT INTO public.orders VALUES (0)`)
	r.exec(`ALTER PUBLICATION weir ADD TABLE public.orders (id)`)
	r.exec(`INSERT INTO public.orders VALUES (1), (2); UPDATE public.orders SET note = ''; DELETE FROM public.orders`)
	r.insert("stripe", "a", 1)
	pgtest.Eventually(t, time.Minute, func() bool { return r.log.count() > 0 })
	r.stop()
	if announced.Load() != 2 || r.log.count() != 1 {
		t.Errorf("%d rows announced and %d changes, want 2 and 1", announced.Load(), r.log.count())
	}
}
