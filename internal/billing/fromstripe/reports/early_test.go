package reports

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/machine"
)

// If a report arrives before weir has recorded the acceptance, recording it applies the report. Nothing else needs to
// run.
func TestReportBeforeAcceptance(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	early, good := r.claim("cus_gone", 1), r.claim("cus_known", 1)
	r.deliver(early)
	r.deliver(good)
	if err := r.sandbox.Publish(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.state(early, machine.Leased)
	r.accept(good)
	r.accept(early)
	r.state(early, machine.Rejected)
	r.state(good, machine.Accepted)
	if n := r.count(`SELECT count(*) FROM weir.suspects WHERE settled_at IS NULL`); n != 0 {
		t.Errorf("%d suspects are open", n)
	}
	if n := r.count(`SELECT count(*) FROM weir.deliveries WHERE state = 'rejected' AND last_error LIKE 'meter_event_customer_not_found: %'`); n != 1 {
		t.Error("the item doesn't say why")
	}
}

// The same applies if a person decides that an uncertain item was accepted.
func TestReportBeforeRecovery(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	item := r.claim("cus_gone", 1)
	r.deliver(item)
	if _, err := r.store.Doubt(t.Context(), []machine.Failure{{Ref: item.Ref(), Code: "timeout"}}); err != nil {
		t.Fatal(err)
	}
	if err := r.sandbox.Publish(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.store.Recover(t.Context(), item.Ref(), machine.RecoverAccept, machine.Operator{Actor: "ada", Reason: "it was there"}); err != nil {
		t.Fatal(err)
	}
	r.state(item, machine.Rejected)
}

// If report and acceptance are simultaneous, the second one sees the first.
func TestReportAndAcceptanceAtOnce(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	for i := range 40 {
		item := r.claim("cus_gone", i)
		report := &evidence.ErrorReport{ID: fmt.Sprint("evt_", i), Errors: []evidence.FailureGroup{{Code: "archived_meter", Count: 1, Identities: [][32]byte{item.Identity}}}}
		var both sync.WaitGroup
		both.Go(func() {
			if _, err := Apply(t.Context(), r.pool, connection.Of(r.exporter).Destination("stripe"), report, quiet); err != nil {
				t.Error(err)
			}
		})
		both.Go(func() {
			if _, err := r.store.Accept(t.Context(), []machine.Acceptance{{Ref: item.Ref()}}); err != nil {
				t.Error(err)
			}
		})
		both.Wait()
		r.state(item, machine.Rejected)
	}
}

// If two lanes send to one account, both get its reports. Each settles only its own items.
func TestReportsStayInTheirLane(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	other := r.claimFor("other", "tokens", "cus_gone", 1)
	r.accept(other)
	early := r.claimFor("other", "tokens", "cus_gone", 2)
	report := &evidence.ErrorReport{ID: "evt_1", Errors: []evidence.FailureGroup{{Code: "archived_meter", Count: 2, Identities: [][32]byte{other.Identity, early.Identity}}}}
	apply := func(to machine.Destination) Outcome {
		out, err := Apply(t.Context(), r.pool, to, report, quiet)
		if err != nil || !out.First {
			t.Fatalf("got %+v, %v", out, err)
		}
		return out
	}
	if out := apply(connection.Of(r.exporter).Destination("stripe")); len(out.Rejected) != 0 || out.Reported != 0 {
		t.Errorf("another lane's items: %+v", out)
	}
	r.accept(early)
	r.state(other, machine.Accepted)
	r.state(early, machine.Accepted)
	if out := apply(machine.Destination{Exporter: "third", Mode: "test"}); len(out.Rejected) != 0 {
		t.Errorf("got %+v", out)
	}
	if out := apply(connection.Of(r.exporter).Destination("other")); len(out.Rejected) != 2 {
		t.Errorf("its own lane: %+v", out)
	}
}

// Every meter is polled in turn, however small the budget is, and even if each poll is by another process.
func TestEveryMeterIsPolled(t *testing.T) {
	cfg := sandbox.Config{}
	names := []string{"tokens"}
	for i := range 4 {
		names = append(names, fmt.Sprint("meter_", i))
		cfg.Meters = append(cfg.Meters, sandbox.Meter{EventName: names[i+1]})
	}
	r := newRig(t, cfg)
	r.hook.Close()
	for _, restarts := range []bool{false, true} {
		r.db.Exec(t, `UPDATE weir.polls SET asked_at = asked_at - interval '2 hours'`)
		var bad []machine.Item
		for _, meter := range names {
			item := r.claimFor("stripe", meter, fmt.Sprint("cus_gone_", restarts), 1)
			r.deliver(item)
			r.accept(item)
			bad = append(bad, item)
		}
		if err := r.sandbox.Publish(t.Context()); err == nil {
			t.Fatal("a webhook got through")
		}
		p := &Poller{DB: r.pool, Lane: "stripe", Exporter: r.exporter, Logger: quiet}
		for range len(names) {
			if made, err := p.Poll(t.Context(), 2); err != nil || made > 2 {
				t.Fatalf("%d reads, %v", made, err)
			}
			if restarts {
				p = &Poller{DB: r.pool, Lane: "stripe", Exporter: r.exporter, Logger: quiet}
			}
		}
		for _, item := range bad {
			r.state(item, machine.Rejected)
		}
		if made, err := p.Poll(t.Context(), 2); err != nil || made > 1 {
			t.Errorf("nothing is due: %d reads, %v", made, err)
		}
	}
}

// Several pages are read to the end, even if the budget allows only one request at a time.
func TestPollGoesOnWithTheNextPage(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	r := newRig(t, sandbox.Config{})
	r.hook.Close()
	var bad []machine.Item
	for i := range 210 {
		bad = append(bad, r.send("cus_gone", i))
		if err := r.sandbox.Publish(t.Context()); err == nil {
			t.Fatal("a webhook got through")
		}
	}
	for range 8 {
		p := &Poller{DB: r.pool, Lane: "stripe", Exporter: r.exporter, Every: time.Nanosecond, Logger: quiet}
		if made, err := p.Poll(t.Context(), 2); err != nil || made != 2 {
			t.Fatalf("%d reads, %v", made, err)
		}
	}
	for _, item := range bad {
		r.state(item, machine.Rejected)
	}
}

// A relay's role needs no rights on the reports, and nobody else can use the trigger function on another table.
func TestEarlyReportsNeedNoRights(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	role := fmt.Sprintf("relay_%d", time.Now().UnixNano())
	r.db.Exec(t, `CREATE ROLE `+role)
	defer func() { r.db.Exec(t, `DROP OWNED BY `+role); r.db.Exec(t, `DROP ROLE `+role) }()
	r.db.Exec(t, `GRANT USAGE ON SCHEMA weir TO `+role)
	r.db.Exec(t, `GRANT SELECT, UPDATE ON weir.deliveries TO `+role)
	item := r.claim("cus_gone", 1)
	r.deliver(item)
	if err := r.sandbox.Publish(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn, err := r.db.Pool().Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Release()
	if _, err := conn.Exec(t.Context(), `SET ROLE `+role); err != nil {
		t.Fatal(err)
	}
	ids, err := machine.NewStore(conn.Conn(), machine.DefaultPolicy()).Accept(t.Context(), []machine.Acceptance{{Ref: item.Ref()}})
	if err != nil || len(ids) != 1 {
		t.Errorf("accept: %v, %v", ids, err)
	}
	_, err = conn.Exec(t.Context(), `
CREATE TEMP TABLE mine (accepted_at int);
CREATE TRIGGER mine AFTER UPDATE ON mine EXECUTE FUNCTION weir.apply_reports()`)
	if err == nil || !strings.Contains(err.Error(), "permission denied for function") {
		t.Errorf("want it refused, got %v", err)
	}
	if _, err := conn.Exec(t.Context(), `RESET ROLE`); err != nil {
		t.Fatal(err)
	}
	r.state(item, machine.Rejected)
}
