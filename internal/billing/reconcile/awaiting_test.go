package reconcile_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// An acceptance that commits after a round is found by the next. A producer's open transaction delays nothing.
func TestLateCommit(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	producer, err := r.db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Rollback(t.Context())
	if _, err := producer.Exec(t.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('tenant', 'slow', 'test', '1', '{}')`); err != nil {
		t.Fatal(err)
	}
	items := r.claim(r.enqueue(tokens("5")))
	r.deliver(items)
	tx, err := r.pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := machine.NewStore(tx, machine.DefaultPolicy()).Accept(t.Context(), []machine.Acceptance{{Ref: items[0].Ref()}}); err != nil {
		t.Fatal(err)
	}
	c := r.reconciler()
	r.roundWith(c)
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.roundWith(c)
	r.states(machine.Confirmed, items[0].ID)
}

// Items are listed anew when the mapping changes, and no round reads them all again, not even the daily one.
func TestItemsThatBecomeUnreadableAndReadable(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	readable := r.config.Records
	ids := r.send(tokens("5"), usage{"cus_2", "tokens", "5", minute})
	r.config.RequestsPerHour = 1
	r.round()
	records := &counted{Records: blind{readable}}
	r.config.Records, r.config.RequestsPerHour = records, 1_000_000_000
	r.db.Exec(t, `UPDATE weir.reconcilers SET reads = 100`)
	c := r.reconciler()
	r.roundWith(c)
	r.roundWith(c)
	if n := r.count(`SELECT count(*) FROM weir.awaiting WHERE meter = ''`); n != 1 {
		t.Errorf("%d entries of unreadable items", n)
	}
	records.read = 0
	r.db.Exec(t, `UPDATE weir.reconcilers SET passes = 95`)
	if r.roundWith(c); records.read != 0 {
		t.Errorf("read %d items again", records.read)
	}
	r.config.Records = readable
	r.round()
	r.states(machine.Confirmed, ids...)
}

// What a person has confirmed doesn't take the place of a request.
func TestStaleEntriesCostNoRequest(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.RequestsPerHour = 1
	for _, customer := range []string{"cus_1", "cus_2", "cus_3"} {
		r.send(usage{customer, "tokens", "5", minute})
	}
	r.round()
	if _, err := r.reconciler().Apply(t.Context(), r.examine(reconcile.Query{})); err != nil {
		t.Fatal(err)
	}
	ids := r.send(usage{"cus_4", "tokens", "5", minute})
	r.db.Exec(t, `UPDATE weir.reconcilers SET reads = 1`)
	r.round()
	r.states(machine.Confirmed, ids...)
}

// The daily round removes the entries that no round will compare.
func TestEntriesOfRemovedItemsGo(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.send(usage{"cus_1", "hourly", "5", minute}) // its meter can't be compared
	r.round()
	r.remove(true, 1)
	r.db.Exec(t, `UPDATE weir.reconcilers SET passes = 95`)
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 0 {
		t.Errorf("%d entries are left", n)
	}
}
