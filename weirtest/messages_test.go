package weirtest_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

func TestMessagesOfALane(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	f := &failing{TB: t}
	w := weirtest.New(f, db.URL(), configured(t, "lanes: {stripe: {}, orders: {type: webhook, order: per_key}, mail: {type: kafka}}"))
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, exporter, order_key, payload)
VALUES ('acme', 'placed:17', 'test', 'orders', '17', '{"total": 5}'), ('acme', 'paid:17', 'test', 'orders', '17', '{}')`)
	if m := w.AssertEnqueued("orders", "placed:17"); m.OrderKey != "17" || string(m.Payload) != `{"total": 5}` {
		t.Errorf("got %+v", m)
	}
	if all := w.Enqueued("orders"); len(all) != 2 || all[1].SubjectRef != "paid:17" {
		t.Errorf("got %+v", all)
	}
	if all := w.Enqueued("mail"); len(all) != 0 || f.failures != 0 {
		t.Fatalf("got %+v, and the failures:\n%s", all, f.said)
	}
	w.AssertEnqueued("mail", "placed:17")
	w.Enqueued("ordres")
	w.Enqueued("stripe")
	if f.failures != 3 {
		t.Errorf("another lane, a misspelt one, and one that bills: got %d failures:\n%s", f.failures, f.said)
	}
}
