package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Doctor says what an every of a second costs. Many events are worth a note, and no more.
func TestDoctorEstimatesEarlyItems(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, inserted_at)
SELECT 't', n, 'test', '1', '{}', now() - interval '20 hours' FROM generate_series(1, 2100) n`)
	// busy gives some tenants an item in each second of the last ten hours.
	busy := func(first, last int) {
		db.Exec(t, fmt.Sprintf(`SET LOCAL session_replication_role = replica;
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                          last_at, revision, early_at, destination)
SELECT 'usage', tenant, 'tokens', at, '{}', at + interval '1 hour', 'sum', 1, 1, 1, 1, at, 3600, at, '{"lane": "stripe"}'
  FROM generate_series(%d, %d) tenant, generate_series(1, 10) n, LATERAL (SELECT now() - n * interval '1 hour') h (at)`,
			first, last))
	}
	lane := ""
	env := []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=http://127.0.0.1:9"}
	finds := func(want map[Level][]string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "weir.yaml")
		if err := os.WriteFile(file, []byte(lane+"usage: {meters: {tokens: {every: 1s}}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		settings, err := config.Load(config.Sources{Types: lanes.Types(), File: file, Env: env})
		if err != nil {
			t.Fatal(err)
		}
		d := &Doctor{Config: settings, db: db.Pool()}
		d.disk(t.Context(), []purge.Retention{{Lane: "stripe", Keep: settings.Lanes["stripe"].Keep}})
		got := map[Level]string{}
		for _, f := range d.findings {
			got[f.Level] += f.What + ": " + f.Fix + "\n"
			t.Log(f.Level, f.What, f.Fix)
		}
		if len(got) != len(want) {
			t.Errorf("got findings of %d levels, want %d", len(got), len(want))
		}
		for level, texts := range want {
			for _, text := range texts {
				if !strings.Contains(got[level], text) {
					t.Errorf("no finding of the level %v says %q", level, text)
				}
			}
		}
	}
	busy(1, 1)
	finds(map[Level][]string{
		OK: {"tokens", `"every: 1s"`, " 36,000 items", " 10h", " 2.6 million events a month"},
	})
	busy(2, 45)
	finds(map[Level][]string{
		OK:   {`"every: 30s"`, "Stripe"},
		Note: {"million events a month", "Stripe", " 100 million", "#send-usage-within-a-second"},
		Warn: {"lanes.stripe.keep", "usage.meters.METER.every"},
	})

	// 3.9 million items a day take 900 bytes for three days, and are packed for 33.
	lane = "lanes: {stripe: {keep: 36d}}\n"
	finds(map[Level][]string{
		OK:   {"level off", " 26."},
		Note: nil,
		Warn: {"unique keys"},
	})

	db.Exec(t, `DELETE FROM weir.windows WHERE tenant_key <> '1'`)
	lane = "lanes: {stripe: {type: metronome, metronome: {token: secret, mode: test, url: 'http://127.0.0.1:9'}}}\n"
	env = nil
	finds(map[Level][]string{
		OK:   nil,
		Note: {" 2.6 million events a month", "each event", "ask Metronome"},
	})
}
