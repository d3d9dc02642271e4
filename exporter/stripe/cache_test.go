package stripe

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/machine"
)

// inspected returns an Exporter that has inspected the sandbox's meters.
func inspected(t *testing.T, meters []sandbox.Meter, change func(*Config)) (*sandbox.Sandbox, *Exporter) {
	t.Helper()
	s, base := newSandbox(t, sandbox.Config{Meters: meters})
	e := newExporter(t, base.cfg.URL, change)
	if _, err := e.account.Inspect(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, e
}

// Items are quarantined before they are sent if their meter would lose or falsify usage. Those of other meters are
// sent.
func TestUnsafeMeters(t *testing.T) {
	who := func(c *Config) { c.Meters = map[string]payload.MeterConfig{"tokens": {CustomerKey: "who"}} }
	fine := sandbox.Meter{EventName: "fine"}
	tests := []struct {
		name   string
		meters []sandbox.Meter
		config func(*Config)
		code   string // "": sent
	}{
		{"safe", []sandbox.Meter{{EventName: "tokens"}}, nil, ""},
		{"safe, by its own keys", []sandbox.Meter{{EventName: "tokens", CustomerKey: "who"}}, who, ""},
		{"safe, replaced", []sandbox.Meter{{ID: "mtr_1", EventName: "tokens", Status: sandbox.StatusInactive}, {ID: "mtr_2", EventName: "tokens"}}, nil, ""},
		{"safe, a newer one of its name is off", []sandbox.Meter{{ID: "mtr_1", EventName: "tokens"}, {ID: "mtr_2", EventName: "tokens", Status: sandbox.StatusInactive}}, nil, ""},
		{"last", []sandbox.Meter{{EventName: "tokens", Formula: sandbox.FormulaLast}}, nil, ""},
		{"unknown", []sandbox.Meter{fine}, nil, "meter_unknown"},
		{"inactive", []sandbox.Meter{{EventName: "tokens", Status: sandbox.StatusInactive}}, nil, "meter_inactive"},
		{"hourly", []sandbox.Meter{{EventName: "tokens", EventTimeWindow: sandbox.WindowHour}}, nil, "meter_preaggregated"},
		{"other keys", []sandbox.Meter{{EventName: "tokens", ValueKey: "n"}}, nil, "meter_keys"},
		{"keys as configured, not as they are", []sandbox.Meter{{EventName: "tokens"}}, who, "meter_keys"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, e := inspected(t, append(tt.meters, sandbox.Meter{EventName: "seats"}), tt.config)
			item, other := newItem("x"), newItem("other")
			other.Payload = payloadOf(map[string]any{"meter": "seats"})
			o := deliverOne(t, e, item)
			if tt.code == "" && o.Kind != exporter.Accepted || tt.code != "" && (o.Kind != exporter.Quarantined || o.Code != tt.code || o.Health != exporter.NotCalled) {
				t.Errorf("outcome %+v, want %q", o, tt.code)
			}
			if entry, _ := s.Entry(item.Identifier()); tt.code != "" && entry.Received != 0 {
				t.Error("it was sent")
			}
			if o := deliverOne(t, e, other); o.Kind != exporter.Accepted {
				t.Errorf("another meter's: outcome %+v, want accepted", o)
			}
		})
	}
}

// If the account itself is wrong, the lane waits: its items aren't at fault.
func TestWrongAccountPauses(t *testing.T) {
	for code, change := range map[string]func(*Config){
		"account_mismatch": func(c *Config) { c.Account = "acct_1" },
		"no_meters":        nil,
	} {
		meters := []sandbox.Meter{{EventName: "tokens"}}
		if code == "no_meters" {
			meters = []sandbox.Meter{}
		}
		s, e := inspected(t, meters, change)
		o := deliverOne(t, e, newItem("x"))
		if o.Kind != exporter.Retry || o.Health != exporter.Unauthorized || o.Cost != machine.Unsent || o.Code != code {
			t.Errorf("outcome %+v, want retry, unauthorized, unsent, %s", o, code)
		}
		if n := s.Totals().Received; n != 0 {
			t.Errorf("%s: %d events were sent", code, n)
		}
	}
}

// Evidence against an item is never older than a minute.
func TestFixedMeter(t *testing.T) {
	s, e := inspected(t, []sandbox.Meter{{EventName: "seats"}}, nil)
	if o := deliverOne(t, e, newItem("x")); o.Code != "meter_unknown" {
		t.Fatalf("outcome %+v", o)
	}
	if err := s.Seed(sandbox.Seed{Meters: []sandbox.Meter{{EventName: "tokens"}}}); err != nil {
		t.Fatal(err)
	}
	if o := deliverOne(t, e, newItem("x")); o.Code != "meter_unknown" {
		t.Fatalf("fresh evidence was gathered again: outcome %+v", o)
	}
	start := time.Now()
	e.now = func() time.Time { return start.Add(account.Stale + time.Second) }
	s.Down(true)
	if o := deliverOne(t, e, newItem("x")); o.Kind != exporter.Retry || o.Health != exporter.NotCalled || o.Cost != machine.Unsent || o.Code != "meters_unread" {
		t.Errorf("outcome %+v, want a retry: nothing is held by old evidence", o)
	}
	s.Down(false)
	if o := deliverOne(t, e, newItem("x")); o.Kind != exporter.Accepted {
		t.Errorf("outcome %+v, want accepted", o)
	}
}

// An item that is requeued right after its meter was created is sent. Requeues without a fix cost few reads.
func TestRequeueSeesANewMeter(t *testing.T) {
	s, _ := newSandbox(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "seats"}}})
	var reads atomic.Int32
	server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/billing/meters" {
			reads.Add(1)
		}
		s.Handler().ServeHTTP(w, r)
	})
	e := newExporter(t, server.URL, nil)
	now := time.Now()
	e.now = func() time.Time { return now }
	e.account.Learn([]account.Meter{}, nil, now)
	requeue := func(after time.Duration, want exporter.Kind) {
		t.Helper()
		now = now.Add(after)
		for _, item := range newItems(10) {
			now = now.Add(time.Millisecond)
			item.InsertedAt = item.ClaimedAt.Add(-5 * time.Second)
			if o := deliverOne(t, e, item); o.Kind != want {
				t.Fatalf("outcome %+v, want %v", o, want)
			}
		}
	}

	requeue(2*time.Second, exporter.Quarantined)
	if n := reads.Load(); n != 1 {
		t.Errorf("one requeue read the meters %d times, want once", n)
	}
	for range 20 {
		requeue(2*time.Second, exporter.Quarantined)
	}
	if n := reads.Load(); n != 6 {
		t.Errorf("21 requeues read the meters %d times, want 6", n)
	}

	requeue(5*time.Minute, exporter.Quarantined)
	if err := s.Seed(sandbox.Seed{Meters: []sandbox.Meter{{EventName: "tokens"}}}); err != nil {
		t.Fatal(err)
	}
	requeue(2*time.Second, exporter.Accepted)
}

// If Stripe may have taken an attempt, its response settles the item, not what weir knows about the meter or the time.
func TestResendAsks(t *testing.T) {
	s, e := newSandbox(t, sandbox.Config{})
	if o := deliverOne(t, e, newItem("x")); o.Kind != exporter.Accepted {
		t.Fatalf("outcome %+v", o)
	}
	e.account.Learn([]account.Meter{}, nil, time.Now())
	resent := again(newItem("x"))
	if o := deliverOne(t, e, resent); o.Kind != exporter.Accepted {
		t.Errorf("outcome %+v, want accepted", o)
	}
	if totals := s.Totals(); totals.Billed != 1 {
		t.Errorf("totals %+v", totals)
	}
	// The stream's response would settle nothing.
	stream := newStreamTo(t, e.cfg.URL, nil)
	stream.e.account.Learn([]account.Meter{}, nil, time.Now())
	if o := stream.Deliver(t.Context(), []machine.Item{again(newItem("streamed"))}); o[0].Kind != exporter.Uncertain || o[0].Code != "meter_unknown" {
		t.Errorf("outcome %+v, want a doubt", o[0])
	}
	old := again(newItem("old"))
	old.Payload = payloadAt(time.Now().Add(-36 * 24 * time.Hour))
	if o := deliverOne(t, e, old); o.Kind != exporter.Uncertain || o.Code != "timestamp_too_far_in_past" {
		t.Errorf("outcome %+v, want Stripe's word, and a doubt", o)
	}
}

// Many items of an unsafe meter cause only one inspection.
func TestEvidenceIsShared(t *testing.T) {
	s, base := newSandbox(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "seats"}}})
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/billing/meters") {
			asked.Add(1)
		}
		s.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	e := newExporter(t, server.URL, nil)
	e.account.Learn([]account.Meter{}, nil, base.now().Add(-time.Hour))
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if o := deliverOne(t, e, newItem("x")); o.Code != "meter_unknown" {
				t.Errorf("outcome %+v", o)
			}
		})
	}
	wg.Wait()
	if n := asked.Load(); n != 1 {
		t.Errorf("the meters were read %d times, want once", n)
	}
}

// If the key may not read meters, Stripe's responses decide.
func TestInspectWithoutPermission(t *testing.T) {
	server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			responds(403, refusal("", "The provided key does not have the required permissions"))(w, r)
			return
		}
		created(w, r, false)
	})
	e := newExporter(t, server.URL, nil)
	e.account.Learn([]account.Meter{}, nil, time.Now()) // what the key could see before
	findings, err := e.account.Inspect(t.Context())
	if err != nil || len(findings) != 1 || findings[0].Code != "credentials_refused" {
		t.Fatalf("findings %v, %v", findings, err)
	}
	if o := deliverOne(t, e, newItem("x")); o.Kind != exporter.Accepted {
		t.Errorf("outcome %+v, want accepted", o)
	}
}
