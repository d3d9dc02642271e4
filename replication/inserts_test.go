package replication

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const publishOrders = `
CREATE TABLE public.orders (id int PRIMARY KEY, note text);
CREATE PUBLICATION weir_inserts FOR TABLE public.orders WITH (publish = 'insert')`

// A slot that begins before weir_inserts goes on without that publication, reads it once it can, and is never replaced.
func TestInsertsOfAPublicationThatIsNewerThanTheSlot(t *testing.T) {
	pgtest.LongCore(t)
	r, _ := setUpCluster(t, nil)
	var table atomic.Uint32
	r.config.OnInsert = table.Store
	r.config.DB = r.pool
	r.start().streaming().stop()
	r.insert("stripe", "before", 1)
	r.exec(publishOrders)

	r.start().streaming()
	r.counted()
	r.eventually(func() error {
		r.exec(`CHECKPOINT`) // logs the running transactions, by which the slot's catalog_xmin advances
		r.exec(`INSERT INTO public.orders SELECT count(*) FROM public.orders`)
		if table.Load() == 0 {
			return errors.New("no insert has been announced")
		}
		return nil
	})
	var name string
	if err := r.pool.QueryRow(t.Context(), `SELECT $1::oid::regclass::text`, table.Load()).Scan(&name); err != nil || name != "orders" {
		t.Errorf("the insert was announced for %q: %v", name, err)
	}
	r.insert("stripe", "after", 1)
	r.counted()
	if status := r.stream.Status(); r.positions.resets() != 1 || status.Reconnects != 0 {
		t.Errorf("the table was counted %d times, and %d sessions failed", r.positions.resets(), status.Reconnects)
	}
}

// The server refuses to stream a table that has different lists of columns in two publications.
func TestInsertsOfATableInBothPublications(t *testing.T) {
	r := setUp(t)
	var inserts atomic.Int64
	r.config.OnInsert = func(uint32) { inserts.Add(1) }
	r.exec(publishOrders)
	r.exec(`ALTER PUBLICATION weir ADD TABLE public.orders (id)`)
	r.start().streaming()
	r.exec(`INSERT INTO public.orders VALUES (1)`)
	r.insert("stripe", "a", 1)
	r.counted()
	if inserts.Load() != 1 || r.stream.Status().Reconnects != 0 {
		t.Errorf("%d inserts were announced, and %d sessions failed", inserts.Load(), r.stream.Status().Reconnects)
	}
}
