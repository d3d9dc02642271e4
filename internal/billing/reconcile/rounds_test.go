package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// One request covers 100 hours, requests are limited, and customers who have waited longest come first.
func TestRequestsAreFew(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	var ids []int64
	for i := range 12 {
		r.hour = time.Now().UTC().Truncate(time.Hour).Add(-time.Duration(100-8*i) * time.Hour)
		ids = append(ids, r.send(usage{"cus_1", "tokens", fmt.Sprint(i + 1), 0})...)
	}
	other := r.send(usage{"cus_2", "tokens", "1", 0})
	third := r.send(usage{"cus_3", "tokens", "1", 0})
	r.config.RequestsPerHour = 1
	c := r.reconciler()
	r.roundWith(c)
	r.states(machine.Confirmed, ids...)
	r.states(machine.Accepted, append(other, third...)...)
	r.roundWith(c) // no requests are left
	r.states(machine.Accepted, append(other, third...)...)
	r.db.Exec(t, `UPDATE weir.reconcilers SET reads_at = reads_at - interval '1 hour'`)
	r.roundWith(c)
	r.states(machine.Confirmed, other...)
	r.states(machine.Accepted, third...)
}

// A round that fails in the middle keeps its results; the next one continues.
func TestStripeFailsInTheMiddle(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	first := r.send(usage{"cus_1", "tokens", "1", 0})
	second := r.send(usage{"cus_2", "tokens", "1", 0})
	if _, err := r.sandbox.AddFault(fault.Rule{
		Match:  fault.Match{PathPrefix: "/v1/billing/meters/", Skip: 1, First: 1},
		Action: fault.Action{Kind: fault.Fail},
	}); err != nil {
		t.Fatal(err)
	}
	c := r.reconciler()
	r.db.Exec(t, `DELETE FROM weir.reconcilers`)
	if _, err := c.RunIfDue(t.Context()); err == nil || !strings.Contains(err.Error(), "cus_2") {
		t.Errorf("want the failure, got %v", err)
	}
	r.states(machine.Confirmed, first...)
	r.states(machine.Accepted, second...)
	r.roundWith(c)
	r.states(machine.Confirmed, second...)
}

// A crash between two portions of a bucket leaves a bucket that agrees.
func TestRestartInTheMiddle(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "1", 0}, usage{"cus_1", "tokens", "2", 0}, usage{"cus_1", "tokens", "4", 0})
	// The first portion had been written when the process died.
	if _, err := r.store.Confirm(t.Context(), []machine.Ref{r.ref(ids[0])}); err != nil {
		t.Fatal(err)
	}
	r.db.Exec(t, `INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value, last_at, last_value)
		VALUES ('stripe', 'test', 'tokens', 'cus_1', $1, 1, 1, $1, 1)`, r.hour)
	r.round()
	r.states(machine.Confirmed, ids...)
	r.noDrift()
	if n := r.count(`SELECT value::bigint FROM weir.buckets`); n != 7 {
		t.Errorf("the bucket holds %d", n)
	}
}

// One of two relays runs the round.
func TestOneRelayRunsTheRound(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Interval = time.Hour
	a, b := r.reconciler(), r.reconciler()
	if _, err := a.RunIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait, err := b.RunIfDue(t.Context())
	if err != nil || wait < 50*time.Minute || wait > time.Hour {
		t.Errorf("want to wait, got %v, %v", wait, err)
	}
	if n := r.count(`SELECT passes FROM weir.reconcilers`); n != 1 {
		t.Errorf("%d rounds", n)
	}
}

// Two rounds at once confirm a bucket once.
func TestRoundsAtOnce(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "1", 0}, usage{"cus_1", "tokens", "2", 0})
	a, b := r.examine(reconcile.Query{}), r.examine(reconcile.Query{})
	for i, report := range []*reconcile.Examination{a, b} {
		n, err := r.reconciler().Apply(t.Context(), report)
		if err != nil || n != 2-2*i {
			t.Errorf("round %d confirmed %d, %v", i, n, err)
		}
	}
	r.states(machine.Confirmed, ids...)
	if n := r.count(`SELECT value::bigint FROM weir.buckets`); n != 3 {
		t.Errorf("the bucket holds %d", n)
	}
}

// counted counts the items that are read.
type counted struct {
	reconcile.Records
	read int
}

func (c *counted) Usage(item *machine.Item) (ledger.Usage, bool) {
	c.read++
	return c.Records.Usage(item)
}

// A round reads what is new and what it compares, however much waits.
func TestRoundsReadWhatIsNew(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	var ids []int64
	for i := range 60 {
		ids = append(ids, r.send(usage{fmt.Sprintf("cus_%02d", i), "tokens", "1", minute})...)
	}
	records := &counted{Records: r.config.Records}
	r.config.Records, r.config.RequestsPerHour = records, 1
	c := r.reconciler()
	r.roundWith(c) // enters them all, and compares one customer's
	for range 3 {
		records.read = 0
		r.roundWith(c) // has no requests left
		if records.read > 0 {
			t.Fatalf("read %d items again", records.read)
		}
	}
	ids = append(ids, r.send(usage{"cus_00", "tokens", "1", minute})...)
	r.roundWith(c)
	if records.read != 1 {
		t.Errorf("read %d items, want the new one", records.read)
	}
	r.config.RequestsPerHour = 1_000_000_000
	r.db.Exec(t, `UPDATE weir.reconcilers SET reads_at = reads_at - interval '1 hour'`)
	r.round()
	r.states(machine.Confirmed, ids...)
	r.noDrift()
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 0 {
		t.Errorf("%d entries are left", n)
	}
}

// Polling for reports and requests for sums share the budget: neither starves the other.
func TestPollingLeavesRequestsForTheSums(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "1", minute})
	polled := 0
	r.config.RequestsPerHour = 1
	r.config.Poll = func(_ context.Context, reads int) (int, error) { polled += reads; return reads, nil } // greedy
	c := r.reconciler()
	for range 2 {
		r.roundWith(c)
		r.db.Exec(t, `UPDATE weir.reconcilers SET reads_at = reads_at - interval '1 hour'`)
	}
	r.states(machine.Confirmed, ids...)
	if polled != 1 {
		t.Errorf("%d questions for reports in two rounds with one request", polled)
	}
}
