package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/core/purge"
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
	meter := "every: 1s"
	lane := ""
	env := []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=http://127.0.0.1:9"}
	finds := func(usage string, want map[Level][]string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "weir.yaml")
		if err := os.WriteFile(file, []byte(lane+"usage: {meters: {tokens: {"+meter+"}}, "+usage+"}"), 0o600); err != nil {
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
	finds("merge_after: 36d", map[Level][]string{
		OK: {"meter tokens, with every: 1s, made 36,000 items in the last 10h", "about 2.6 million events a month"},
	})
	busy(2, 45)
	finds("merge_after: 36d", map[Level][]string{
		OK:   {"its items level off at about"},
		Note: {"million events a month", "Stripe's fee includes 100 million", "#send-usage-within-a-second"},
	})
	finds("merge_after: 36d", map[Level][]string{
		OK:   {"With every: 30s, Stripe's sums and alerts would be nearly as fresh"},
		Note: {"GiB less if its items were merged after two days: set usage.merge_after to 2d"},
	})
	finds("merge_after: 2d", map[Level][]string{OK: {"its items level off at about 17."}, Note: nil})

	// The lane's sample shows a higher rate than the windows do. The excess is merged like the rest.
	db.Exec(t, `SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, mode, mapping_version, payload, inserted_at)
OVERRIDING SYSTEM VALUE
SELECT 5000000 + 200 - near, 't', 'window', 'usage/tokens/' || near, 'test', '1', '{}', now() - interval '20 hours'
  FROM generate_series(0, 2030) n, CAST(200 * 1.005::float8 ^ n AS bigint) near`)
	finds("merge_after: 2d", map[Level][]string{OK: {"lane stripe got about 5,"}, Note: nil})
	db.Exec(t, `SET LOCAL session_replication_role = replica; DELETE FROM weir.outbox WHERE subject_kind = 'window'`)
	finds("", map[Level][]string{
		OK:   nil,
		Note: nil,
		Warn: {"set usage.merge_after to 2d, or give your busiest meters a longer every"},
	})

	meter = "every: 1s, feature: chat"
	lane = "lanes: {stripe: {stripe: {mapping: {version: v1, features: {chat: {meter: tokens}}}}}}\n"
	finds("merge_after: 2d", map[Level][]string{OK: {"TiB. They aren't merged"}, Note: nil, Warn: {"set lanes.stripe.keep"}})

	db.Exec(t, `DELETE FROM weir.windows WHERE tenant_key <> '1'`)
	meter = "every: 1s"
	lane = "lanes: {stripe: {type: metronome, metronome: {token: secret, mode: test, url: 'http://127.0.0.1:9'}}}\n"
	env = nil
	finds("merge_after: 2d", map[Level][]string{
		OK:   nil,
		Note: {"2.6 million events a month. Metronome charges for each event: ask Metronome what they cost"},
	})
}
