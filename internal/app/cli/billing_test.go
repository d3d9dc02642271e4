package cli

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// billing is a CLI over a database and a Stripe that agree, until a test makes them differ.
type billing struct {
	*cli
	db      *pgtest.DB
	store   *machine.Store
	stripe  *stripe.Exporter
	sandbox *sandbox.Sandbox
	hour    time.Time
	refs    int
}

func newBilling(t *testing.T, cfg sandbox.Config) *billing {
	t.Helper()
	c, db := onDatabase(t)
	cfg.Meters = []sandbox.Meter{{EventName: "tokens"}}
	s := sandbox.New(cfg)
	server := httptest.NewServer(s.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.Close)
	e, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_RECONCILE_GRACE=1ms", needsNoSubscription)
	return &billing{
		cli: c, db: db, store: machine.NewStore(db.Pool(), machine.DefaultPolicy()), stripe: e, sandbox: s,
		hour: time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour),
	}
}

// claim stages an item and takes it.
func (b *billing) claim(customer, value string) machine.Item {
	b.t.Helper()
	b.refs++
	var id int64
	err := b.db.Pool().QueryRow(b.t.Context(), `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint("b-", b.refs),
		fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": %q, "timestamp": %d}`, customer, value, b.hour.Unix())).Scan(&id)
	if err != nil {
		b.t.Fatal(err)
	}
	items, err := b.store.Claim(b.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{id})
	if err != nil || len(items) != 1 {
		b.t.Fatalf("claim: %d, %v", len(items), err)
	}
	return items[0]
}

func (b *billing) deliver(item machine.Item) {
	b.t.Helper()
	if o := b.stripe.Deliver(b.t.Context(), []machine.Item{item}); o[0].Kind != exporter.Accepted {
		b.t.Fatalf("deliver: %+v", o)
	}
}

// accepted is an item that weir believes to have arrived.
func (b *billing) accepted(customer, value string, arrived bool) int64 {
	b.t.Helper()
	item := b.claim(customer, value)
	if arrived {
		b.deliver(item)
	}
	if _, err := b.store.Accept(b.t.Context(), []machine.Acceptance{{Ref: item.Ref()}}); err != nil {
		b.t.Fatal(err)
	}
	return item.ID
}

func (b *billing) uncertain(customer, value string, arrived bool) int64 {
	b.t.Helper()
	item := b.claim(customer, value)
	if arrived {
		b.deliver(item)
	}
	if _, err := b.store.Doubt(b.t.Context(), []machine.Failure{{Ref: item.Ref(), Code: "timeout"}}); err != nil {
		b.t.Fatal(err)
	}
	return item.ID
}

func (b *billing) state(id int64, want machine.State) {
	b.t.Helper()
	if got := stateOf(b.t, b.db, id); got != want {
		b.t.Errorf("item %d is %s, want %s", id, got, want)
	}
}

// token is that of a command's preview.
func (b *billing) token(args ...string) string {
	b.t.Helper()
	var got struct{ Token string }
	b.run(append(args, "--json")...).wants(exitOK).json(&got)
	if got.Token == "" {
		b.t.Fatalf("%v: no token", args)
	}
	return got.Token
}

// foreign is an item that weir doesn't know.
func (b *billing) foreign(customer, value string) machine.Item {
	b.refs++
	it := machine.Item{ID: int64(1000 + b.refs), Token: 1, Attempts: 1, FirstAttempt: true, ClaimedAt: time.Now(), Exporter: "stripe", SubjectKind: "usage", Mode: "test",
		MappingVersion: "1", Payload: fmt.Appendf(nil, `{"customer": %q, "meter": "tokens", "value": %q, "timestamp": %d}`, customer, value, b.hour.Unix())}
	it.Identity[0], it.Identity[1] = 0xff, byte(b.refs)
	return it
}

func (b *billing) enqueue(customer string) (id int64) {
	b.t.Helper()
	b.refs++
	payload, err := json.Marshal(map[string]any{"customer": customer, "meter": "tokens", "value": 1, "timestamp": b.hour.Unix()})
	if err == nil {
		err = b.db.Pool().QueryRow(b.t.Context(), `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint("b-", b.refs), string(payload)).Scan(&id)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return id
}

// freeAddress is one on which nobody listens.
func freeAddress(t *testing.T) string {
	t.Helper()
	return "127.0.0.1:" + freePort(t)
}

// withinOneHour waits for the next hour if this one is nearly over: what commands say of usage changes when its hour ends.
func withinOneHour(t *testing.T) {
	pgtest.Eventually(t, 3*time.Minute, func() bool { return time.Now().UTC().Minute() < 58 })
}
