package cli

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

func TestRecoverByEvidence(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.run("recover").wants(exitOK, "no item is uncertain")
	b.accepted("cus_1", "5", true)
	counted := b.uncertain("cus_1", "3", true)
	lost := b.uncertain("cus_2", "4", false)
	either, or := b.uncertain("cus_3", "1", true), b.uncertain("cus_3", "1", false)
	b.run("recover").wants(exitOK, " counted ", "not counted", "unclear", "Would recover 2 items", "what became of 2 items", "must include this item's 3")
	b.state(counted, machine.Uncertain)
	one := b.token("recover", fmt.Sprint(lost))
	b.run("recover", "--yes").wants(exitUsage, "--token")
	b.run("recover", "--yes", "--token", one).wants(exitUsage, "--reason")
	b.run("recover", "--yes", "--token", one, "--reason", "why").wants(exitOK, "1 item moved", "1 sent again")
	b.state(lost, machine.Pending)
	b.state(counted, machine.Uncertain)
	b.run("recover", "--yes", "--token", b.token("recover"), "--reason", "asked Stripe").wants(exitOK, "1 item moved", "1 accepted")
	b.state(counted, machine.Accepted)
	b.state(either, machine.Uncertain)
	b.state(or, machine.Uncertain)
	var n int
	err := b.db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.operations WHERE action = 'recover' AND reason LIKE '%evidence: cus_%'`).Scan(&n)
	if err != nil || n != 2 {
		t.Errorf("%d operations, %v", n, err)
	}
	b.run("recover", fmt.Sprint(counted)).wants(exitFindings, "it is accepted")
}

// After a restore, many items are uncertain: few questions decide them, hour by hour. What has moved since the preview is left
// alone, and an hour of which Stripe has some stays as it is.
func TestRecoverInBulk(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	var there, gone, mixed []int64
	for i := range 15 {
		there = append(there, b.uncertain("cus_there", "3", true))
		gone = append(gone, b.uncertain("cus_gone", "3", false))
		mixed = append(mixed, b.uncertain("cus_mixed", fmt.Sprint(1+i), i == 2))
	}
	b.run("recover", "--exporter", "stripe").wants(exitOK, "Would recover 30 items: 15 accepted, 15 sent again, 0 rejected", "what became of 15 items", "and 25 more")
	b.run("recover", "--exporter", "stripe", "--max-requests", "1").wants(exitOK, "Would recover 15 items", "Skipped 2 requests to Stripe")
	token := b.token("recover", "--exporter", "stripe")
	by := machine.Operator{Actor: "bob", Reason: "found it"}
	ref := func(id int64) (r machine.Ref) {
		r.ID = id
		if err := b.db.Pool().QueryRow(t.Context(), `SELECT lease_token FROM weir.deliveries WHERE id = $1`, id).Scan(&r.Token); err != nil {
			t.Fatal(err)
		}
		return r
	}
	if err := b.store.Recover(t.Context(), ref(gone[0]), machine.RecoverReject, by); err != nil {
		t.Fatal(err)
	}
	b.run("recover", "--yes", "--token", token, "--reason", "restored").wants(exitFindings, "29 items moved", "Left unchanged: 1 item")
	b.run("recover", "--yes", "--token", token, "--reason", "restored").wants(exitFindings, "nothing was done now", "29 items moved")
	for i := range there {
		b.state(there[i], machine.Accepted)
		b.state(mixed[i], machine.Uncertain)
		if i > 0 {
			b.state(gone[i], machine.Pending)
		}
	}
	b.state(gone[0], machine.Rejected)
}

// Of two items of one hour with different values Stripe has one. Its value says which, if the sum holds nothing else; a resend
// of the wrong one would be lost. They stay.
func TestRecoverLeavesMixedHours(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	one, other := b.uncertain("cus_1", "3", true), b.uncertain("cus_1", "4", false)
	b.run("recover").wants(exitOK, "only some of 2 uncertain items", "what became of 2 items")
	b.state(one, machine.Uncertain)
	b.state(other, machine.Uncertain)
}

// An item whose hour isn't over is early, not a riddle: it says until when.
func TestRecoverSaysUntilWhen(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	withinOneHour(t)
	b.hour = time.Now().UTC().Truncate(time.Hour)
	b.uncertain("cus_1", "3", true)
	b.run("recover").wants(exitOK, "try again after "+b.hour.Add(time.Hour).Format("2006-01-02T15:"))
	b.hour = b.hour.Add(-5 * time.Hour)
	b.env = append(b.env, "WEIR_RECONCILE_GRACE=1h")
	b.uncertain("cus_2", "3", true)
	b.run("recover", "2").wants(exitOK, "finished just now: compare again after 20")
}
