package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// mergingFindings returns the findings about merging as text.
func mergingFindings(t *testing.T, db *pgtest.DB, mergeAfter, reconcile string) (text string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "weir.yaml")
	yaml := fmt.Appendf(nil, "usage: {meters: {tokens: {every: 30s}}, merge_after: %s}\nreconcile: {%s}", mergeAfter, reconcile)
	if err := os.WriteFile(file, yaml, 0o600); err != nil {
		t.Fatal(err)
	}
	settings, err := config.Load(config.Sources{
		Types: lanes.Types(), File: file, Env: []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=http://127.0.0.1:9"},
	})
	if err != nil {
		t.Fatal(err)
	}
	d := &Doctor{Config: settings, db: db.Pool()}
	d.merging(t.Context(), settings.Removals())
	for _, f := range d.findings {
		text += fmt.Sprintln(f.Level, f.What, "=>", f.Fix)
	}
	t.Log(text)
	return text
}

func TestDoctorSaysWhatTooFewRequestsCost(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads, invoices_at) VALUES ('stripe', '', now(), 0, now());
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                          last_at, revision, destination)
SELECT 'usage', n, 'tokens', now() - interval '10 hours', '{}', now(), 'sum', 1, 1, 1, 1, now(),
       CASE WHEN n <= 100 THEN 36001 WHEN n <= 1000 THEN 1201 ELSE 1 END,
       jsonb_build_object('lane', 'stripe', 'customer', n, 'meter', 'tokens')
  FROM generate_series(1, 2000) n`)
	for _, tt := range []struct {
		mergeAfter, reconcile string
		paidInvoices          int
		want                  string
	}{
		// 570 series with 2,880 items a day wait for 28 more days.
		{"2d", "", 0, `^warn .* 430 of 2,000 pairs .* up to 38.5 GiB more => set reconcile.read_allowance to 110000 `},
		{"2d", "read_allowance: 110000", 0, `^$`},
		{"2d", "", 300, `^$`}, // only series with nothing to merge wait
		{"2d", "requests_per_hour: 12", 0, `^warn .* => remove reconcile.requests_per_hour`},
		{"2d", "requests_per_hour: 200", 0, `^$`},
		{"36d", "", 0, `^$`},
	} {
		db.Exec(t, `UPDATE weir.reconcilers SET allotment = 500 * $1`, tt.paidInvoices)
		if got := mergingFindings(t, db, tt.mergeAfter, tt.reconcile); !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

// The commands that doctor names free the space.
func TestDoctorFindsThinnedIndexes(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 't', n, 'test', '1', '{"customer": "cus_1"}' FROM generate_series(1, 200000) n;
ANALYZE weir.outbox`)
	if got := mergingFindings(t, db, "2d", ""); got != "" {
		t.Errorf("with full indexes: %s", got)
	}
	db.Exec(t, `SET LOCAL session_replication_role = replica; DELETE FROM weir.outbox WHERE id % 120 <> 0`)
	db.Exec(t, `VACUUM ANALYZE weir.outbox`)
	got := mergingFindings(t, db, "2d", "")
	if !strings.Contains(got, "weir.outbox_customer_idx") {
		t.Fatalf("got %q", got)
	}
	for _, command := range regexp.MustCompile(`REINDEX[^;]+`).FindAllString(got, -1) {
		db.Exec(t, command)
	}
	if got := mergingFindings(t, db, "2d", ""); got != "" {
		t.Errorf("afterwards: %s", got)
	}
}
