package queue

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// A deleted volume that is still billed fails weir doctor. So does a job that has died, once the readings expire.
func TestStoppedReadingsFailDoctor(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := relaytest.Pool(t, db)
	c := &config.Config{Lanes: map[string]*config.Lane{"stripe": {}}}
	c.Usage.Meters = map[string]count.Meter{"gb": {Lane: "stripe"}}
	fails := func(sql, code string) {
		t.Helper()
		db.Exec(t, sql)
		if _, err := (&pass.Cutter{DB: pool}).Cut(t.Context()); err != nil {
			t.Fatal(err)
		}
		found := problem.Find(t.Context(), Slow(Sources(pool, c, ""))...)
		if len(found) != 1 || found[0].Code != code || !found[0].Fails() {
			t.Errorf("got %+v, want %s", found, code)
		}
	}
	fails(`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('gb', 'time_weighted', 'test');
		INSERT INTO weir.usage (tenant_key, meter, key, value, at)
		SELECT 'a', 'gb', 'volume-' || v, 10, now() - n * interval '1 hour'
		  FROM generate_series(0, 1) v, generate_series(2 + 6 * v, 15) n`, "usage.stopped_readings")

	file := filepath.Join(t.TempDir(), "weir.yaml")
	if err := os.WriteFile(file, []byte("usage: {meters: {gb: {aggregate: time_weighted, expire_after: 0}}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	meant, err := config.Load(config.Sources{File: file, Types: []exporter.Type{stripe.Type()}})
	if err != nil {
		t.Fatal(err)
	}
	if found := problem.Find(t.Context(), Slow(Sources(pool, meant, ""))...); len(found) > 0 {
		t.Errorf("with expire_after: 0, got %+v", found)
	}
	fails(`UPDATE weir.meters SET expire_after = '90 minutes'`, "usage.no_readings")
}

// A customer that is inserted without its lane goes to the lane stripe. That must not go unnoticed if the lane has another name.
func TestInspectionFindsCustomersOfNoLane(t *testing.T) {
	db := pgtest.Migrated(t)
	c := &config.Config{Lanes: map[string]*config.Lane{"billing": {}, "hooks": {}}}
	c.Usage.Meters = map[string]count.Meter{"tokens": {Lane: "billing"}, "seats": {Lane: "billing"}}
	after := func(sql string) []problem.Case {
		db.Exec(t, sql)
		return problem.Find(t.Context(), Slow(Sources(relaytest.Pool(t, db), c, ""))...)
	}
	if f := after(`INSERT INTO weir.customers VALUES ('a', 'hooks', 'A'), ('b', 'stripe', 'B'), ('b', 'billing', 'B')`); len(f) != 0 {
		t.Errorf("got %+v", f)
	}
	if f := after(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('c', 'C')`); len(f) != 1 || f[0].Code != "usage.unknown_lane" ||
		!f[0].Fails() || f[0].Tenant != "c" {
		t.Errorf("got %+v", f)
	}
}

func TestSearchesPassOverLanesOfMessages(t *testing.T) {
	c := &config.Config{Lanes: map[string]*config.Lane{"stripe": {Type: "stripe"}, "hooks": {Type: "webhook"}}}
	starts := startsOfSearches(relaytest.Pool(t, pgtest.Migrated(t)), c.Purposes())(t.Context())
	if starts["stripe"] != 0 || starts["hooks"] != math.MaxInt64 {
		t.Errorf("got %v", starts)
	}
}
