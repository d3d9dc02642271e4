package monitor

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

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
		found := Inspection{DB: pool, Settings: c}.MeterProblems(t.Context())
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
	if found := (Inspection{DB: pool, Settings: meant}).MeterProblems(t.Context()); len(found) > 0 {
		t.Errorf("with expire_after: 0, got %+v", found)
	}
	fails(`UPDATE weir.meters SET expire_after = '90 minutes'`, "usage.no_readings")
}
