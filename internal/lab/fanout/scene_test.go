package fanout

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/destinations"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/loopback"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// scene is a database with two relays, which have a lane for each destination.
type scene struct {
	t               *testing.T
	db              *pgtest.DB
	destinations    []*destination
	program, config string // paths
	relays          [2]*process.Relay
	enqueued        int
}

func newScene(t *testing.T) *scene {
	s := &scene{t: t, db: pgtest.Migrated(t), program: filepath.Join(t.TempDir(), "weir"), config: filepath.Join(t.TempDir(), "weir.yaml")}
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", s.program, "../../../cmd/weir").CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	s.db.Exec(t, stallSQL)
	s.db.Exec(t, `CREATE TABLE effects (consumer text, value text)`)
	config := fmt.Sprintf(`
database: {url: %q, pool_size: 20}
replication: {slot: %s}
http: {listen: 'off'}
policy: {lease: 10s, backoff_base: 100ms, backoff_max: 1s, max_attempts: 1000}
lanes:
`, s.db.URL(), s.db.Name())
	for _, kind := range destinations.Types() {
		if kind.Name == "null" {
			continue
		}
		start := starters[kind.Name]
		if start == nil {
			t.Fatalf("lanes of type %s have no destination here: add one to starters", kind.Name)
		}
		door, err := proxy.New("")
		check(t, err)
		t.Cleanup(door.Close)
		d := &destination{lane: kind.Name, door: door}
		start(t, s.db, d)
		s.destinations = append(s.destinations, d)
		config += fmt.Sprintf("  %s: {type: %[1]s, %[1]s: {timeout: 5s, %s}}\n", d.lane, d.settings)
	}
	check(t, os.WriteFile(s.config, []byte(config), 0o600))
	for i := range s.relays {
		s.start(i)
	}
	return s
}

func (s *scene) start(i int) {
	var log strings.Builder
	relay, err := process.Start(process.Options{Program: s.program, Config: s.config, Home: s.t.TempDir(), Log: &log, Env: loopback.AWS()})
	check(s.t, err)
	s.relays[i] = relay
	s.t.Cleanup(func() {
		check(s.t, relay.Kill())
		if s.t.Failed() {
			s.t.Logf("a log of relay %d ends:\n%s", i, log.String()[max(0, log.Len()-2000):])
		}
	})
}

func (s *scene) kill(i int) { check(s.t, s.relays[i].Kill()) }

// enqueue adds the next n items to all lanes, in one transaction.
func (s *scene) enqueue(n int) {
	var names []string
	for _, d := range s.destinations {
		names = append(names, d.lane)
	}
	s.db.Exec(s.t, `
		INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT lane, 'cus_' || n % 500, 'request:' || n, 'test', '1',
		       jsonb_build_object('customer', 'cus_' || n % 500, 'meter', 'tokens', 'value', n::text, 'timestamp', $4::text)
		  FROM generate_series($1::int, $2::int) n, unnest($3::text[]) lane`,
		s.enqueued+1, s.enqueued+n, names, time.Now().UTC().Format(time.RFC3339))
	s.enqueued += n
}

// count returns how many items of a destination fulfil a condition.
func (s *scene) count(d *destination, condition string) (n int) {
	check(s.t, s.db.Pool().QueryRow(s.t.Context(), `SELECT count(*) FROM weir.deliveries WHERE exporter = $1 AND `+condition, d.lane).Scan(&n))
	return n
}

// none returns an error that describes the items that fulfil a condition, if there are any.
func (s *scene) none(condition string) error {
	var found []string
	check(s.t, s.db.Pool().QueryRow(s.t.Context(), `SELECT ARRAY(SELECT concat_ws(' ', exporter, count(*), state, min(last_error))
		FROM weir.deliveries WHERE `+condition+` GROUP BY exporter, state)`).Scan(&found))
	if len(found) > 0 {
		return fmt.Errorf("%q", found)
	}
	return nil
}

// await polls until condition returns nil, and seldom enough to leave the machine to the relays. No relay may end by itself.
func (s *scene) await(what string, condition func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Minute)
	defer cancel()
	var last error
	err := wait.Until(ctx, 200*time.Millisecond, func() (bool, error) {
		for _, r := range s.relays {
			if err := r.Ended(); err != nil {
				return false, err
			}
		}
		last = condition()
		return last == nil, nil
	})
	if err != nil {
		s.t.Fatalf("wait until %s: %v: %v", what, err, last)
	}
	s.t.Log(time.Now().Format(time.TimeOnly), what)
}

func atLeast(got, want int) error {
	if got < want {
		return fmt.Errorf("got %d, want %d", got, want)
	}
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
