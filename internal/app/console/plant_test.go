package console

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// plant is a console with what it watches: a relay, its monitor, and a Stripe.
type plant struct {
	*site
	pool relay.DB
	down atomic.Bool // the provider of the lane eu doesn't answer
}

func newPlant(t *testing.T) *plant {
	stripe := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(stripe.Close)
	db := pgtest.Migrated(t)
	s := siteOn(t, db.URL(), "", "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_RECONCILE_GRACE=1ms", "replication.slot="+db.Name())
	s.db = db
	return &plant{site: s, pool: pgtest.Open(t, db.URL(), machine.SessionParameters())}
}

func (p *plant) ok(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// relay starts a relay with its own lanes, or else eu, ledger and line. Their provider rejects the tenant gone.
func (p *plant) relay(own ...relay.LaneConfig) (stop func()) {
	provider := exporter.Func(func(_ context.Context, it *machine.Item) exporter.Outcome {
		switch {
		case it.Exporter == "eu" && p.down.Load():
			return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: machine.Waived, After: 200 * time.Millisecond, Code: "timeout", Detail: "no answer in time"}
		case it.TenantKey == "gone":
			return exporter.Outcome{Kind: exporter.Rejected, Health: exporter.Healthy, Code: "customer_not_found"}
		}
		return exporter.Outcome{Kind: exporter.Accepted, Health: exporter.Healthy}
	})
	log := slog.New(slog.NewTextHandler(p.log, nil))
	if own == nil {
		own = []relay.LaneConfig{
			{Name: "eu", Type: "stripe"},
			{Name: "ledger", Type: "webhook"},
			{Name: "line", Type: "webhook", Order: machine.StopTheLine},
		}
	}
	for i := range own {
		own[i].Exporter = provider
	}
	r, err := relay.New(relay.Config{Pool: p.pool, Replication: new(lanes.Replication(p.admin.Settings, log)), Owner: "relay-a", Version: "1.0.0", Logger: log, Lanes: own})
	p.ok(err)
	recorder := &monitor.Recorder{DB: p.pool, Status: r.Status, Usage: new(count.Counter).Status, Redact: p.admin.Settings.Redact, Interval: 100 * time.Millisecond, Logger: log}
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() { recorder.Run(ctx) })
	running.Go(func() { _ = r.Run(ctx) }) // the pages show whether it runs
	stop = func() { cancel(); running.Wait() }
	p.t.Cleanup(stop)
	return stop
}

func (p *plant) audit() {
	p.t.Helper()
	_, err := audit.Items(p.t.Context(), p.pool, 0, false)
	p.ok(err)
	settings := *p.admin.Settings
	settings.Usage.Meters = map[string]count.Meter{"tokens": {}}
	p.ok((&queue.Auditor{DB: p.pool, Settings: &settings}).Once(p.t.Context()))
}

// commit enqueues n items, quarantined if there is a reason, and returns the id of the first.
func (p *plant) commit(n int, lane, tenant, reason string) (id int64) {
	p.t.Helper()
	p.ok(p.db.Pool().QueryRow(p.t.Context(), `
WITH items AS (
    INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, source, quarantine_reason)
    SELECT $3, gen_random_uuid(), $2, 'test', '1', '{}', 'checkout', nullif($4, '') FROM generate_series(1, $1) RETURNING id
)
SELECT min(id) FROM items`, n, lane, tenant, reason).Scan(&id))
	return id
}

var needTag = regexp.MustCompile(`data-need="(\w+)"`)

// shows waits until a page matches all patterns at once. The kinds of its problems follow its text, like [drift held].
func (p *plant) shows(path string, patterns ...string) {
	p.t.Helper()
	pgtest.Eventually(p.t, 3*time.Minute, func() error {
		page := p.get(path)
		var kinds []string
		for _, found := range needTag.FindAllStringSubmatch(page.HTML, -1) {
			kinds = append(kinds, found[1])
		}
		if strings.Contains(page.Text, "can't be shown") || strings.Contains(page.Text, "couldn't be read") {
			p.t.Fatalf("%s: %s", path, page.Text)
		}
		for _, pattern := range patterns {
			if text := fmt.Sprint(page.Text, kinds); !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("%s: want %s in:\n%s", path, pattern, text)
			}
		}
		return nil
	})
}

// looks checks pages in a browser. Without one, the rest of the test still runs.
func (p *plant) looks(paths ...string) {
	p.t.Run("browser", func(t *testing.T) {
		s := *p.site
		s.t = t
		tab := s.tab()
		for _, path := range paths {
			s.check(tab, path)
		}
	})
}
