package night

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Options are the options of Begin.
type Options struct {
	Program string   // weir's executable
	Env     []string // more variables for the relay
}

// Night is a deployment in trouble. It ends with its test.
type Night struct {
	DB      *pgtest.DB
	Env     []string         // with which a command has the relay's settings; they change with the repairs
	Sandbox *sandbox.Sandbox // Stripe, for all lanes but stripe_eu
	Hour    time.Time        // of all usage

	t       testing.TB
	options Options
	europe  *sandbox.Sandbox // Stripe, for stripe_eu
	urls    [2]string
	dir     string
	listen  string
	relay   *process.Relay
	log     *os.File

	attempts         int    // policy.max_attempts
	features, meters string // those that the repairs have added to the settings
}

// patience only ends a test that has failed.
const patience = 5 * time.Minute

const key = "sk_test_weir"

// settings have long timeouts, so that a slow machine adds no trouble of its own. The first lane makes only single
// calls, since the stream would take the deleted customer's items, and they would be rejected instead of quarantined.
const settings = `
database: {url: %[1]q}
replication: {slot: %[2]s}
http: {listen: %[3]q}
relay: {owner: night}
policy: {max_attempts: %[4]d, backoff_base: 200ms, backoff_max: 1s}
reconcile: {enabled: true, grace: 1ms, interval: 500ms, requests_per_hour: 1000000}
lanes:
  stripe:
    stripe: {key: %[5]s, url: %[6]q, timeout: 1m, stream: false, mapping: {version: "1", features: {chat: {meter: tokens}%[8]s}}}
  orders:
    order: stop_the_line
    stripe: {key: %[5]s, url: %[6]q, timeout: 1m}
  stripe_eu:
    stripe: {key: %[5]s, url: %[7]q, timeout: 1m}
usage:
  interval: 200ms
  meters: {tokens: {grace: 1ms}%[9]s}
  unbilled: {free: [no_subscription]}
`

// Begin returns when all troubles stand.
func Begin(t testing.TB, o Options) *Night {
	t.Helper()
	n := &Night{t: t, options: o, DB: pgtest.Migrated(t), dir: t.TempDir(), Hour: time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)}
	n.Env = []string{"WEIR_CONFIG=" + n.file()}
	meters := []sandbox.Meter{{EventName: "tokens"}, {EventName: "seats"}}
	n.europe = sandbox.New(sandbox.Config{Meters: meters})
	n.Sandbox = sandbox.New(sandbox.Config{Meters: meters, Behaviour: sandbox.Behaviour{UnknownCustomer: sandbox.Sync}, Customers: []sandbox.Customer{
		{ID: "cus_calm"}, {ID: "cus_arrived"}, {ID: "cus_lost"}, {ID: "cus_import"}, {ID: "cus_first"}, {ID: "cus_behind"}, {ID: "cus_seats"},
	}, Subscribed: []string{"cus_mapped"}}) // its preview promises a bill
	for i, s := range []*sandbox.Sandbox{n.Sandbox, n.europe} {
		server := httptest.NewServer(s.Handler())
		t.Cleanup(server.Close)
		t.Cleanup(s.Close)
		n.urls[i] = server.URL
	}
	var err error
	n.listen, err = process.FreeAddress()
	n.must(err)
	n.log, err = os.Create(filepath.Join(n.dir, "relay.log"))
	n.must(err)
	t.Cleanup(n.end)
	n.doubts()
	n.troubles()
	return n
}

func (n *Night) file() string { return filepath.Join(n.dir, "weir.yaml") }

// restart runs the relay with the settings as they are now.
func (n *Night) restart() {
	n.t.Helper()
	if n.relay != nil {
		n.must(n.relay.Signal(os.Interrupt))
		pgtest.Eventually(n.t, patience, func() bool { return n.relay.Ended() != nil })
	}
	text := fmt.Appendf(nil, settings, n.DB.URL(), n.DB.Name(), n.listen, n.attempts, key, n.urls[0], n.urls[1], n.features, n.meters)
	n.must(os.WriteFile(n.file(), text, 0o600))
	var err error
	n.relay, err = process.Start(process.Options{Program: n.options.Program, Config: n.file(), Home: n.dir, Listen: n.listen, Log: n.log, Env: n.options.Env})
	n.must(err)
	n.await(func() error {
		_, err := n.relay.Status(n.t.Context())
		return err
	})
}

func (n *Night) end() {
	if n.relay != nil {
		n.must(n.relay.Kill())
	}
	if said, err := os.ReadFile(n.log.Name()); err == nil && n.t.Failed() {
		n.t.Logf("the relay's log:\n%s", said)
	}
	n.must(n.log.Close())
}

// await waits for a condition while the relay runs.
func (n *Night) await(condition func() error) {
	n.t.Helper()
	pgtest.Eventually(n.t, patience, func() error {
		n.must(n.relay.Ended())
		return condition()
	})
}

// awaitRows waits until a query returns these lines, in any order.
func (n *Night) awaitRows(sql string, want ...string) {
	n.t.Helper()
	slices.Sort(want)
	n.await(func() error {
		var got []string
		n.must(n.DB.Pool().QueryRow(n.t.Context(), `SELECT ARRAY(`+sql+`)`).Scan(&got))
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("%s\ngot  %q\nwant %q", sql, got, want)
		}
		return nil
	})
}

func (n *Night) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}
