package pass

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Whichever statement of a cut the database refuses for one tenant, the others are billed, the cause is named, and the
// tenant is billed once when it is gone.
func TestRefusedTenantWaitsAlone(t *testing.T) {
	pgtest.Long(t)
	const refuse = `CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'not_t3'; END$$; `
	const skip = `CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NULL; END$$; `
	const ofT3 = ` FOR EACH ROW WHEN (NEW.tenant_key = 't3') EXECUTE FUNCTION public.refuse()`
	const onItem, onWindow = `CREATE TRIGGER r BEFORE INSERT ON weir.outbox` + ofT3, `CREATE TRIGGER r BEFORE INSERT ON weir.windows` + ofT3
	const drop = `DROP FUNCTION public.refuse CASCADE`
	for name, tt := range map[string]struct{ add, remove, named string }{
		"its item": {`ALTER TABLE weir.outbox ADD CONSTRAINT not_t3 CHECK (tenant_key <> 't3') NOT VALID`,
			`ALTER TABLE weir.outbox DROP CONSTRAINT not_t3`, "item_refused"},
		"its window": {`ALTER TABLE weir.windows ADD CONSTRAINT not_t3 CHECK (tenant_key <> 't3') NOT VALID`,
			`ALTER TABLE weir.windows DROP CONSTRAINT not_t3`, `"t3"`},
		"a change of its window":  {refuse + `CREATE TRIGGER r BEFORE UPDATE ON weir.windows` + ofT3, drop, `"t3"`},
		"an error like a rival's": {strings.Replace(refuse, "'not_t3'", "'not_t3' USING ERRCODE = '40001'", 1) + onItem, drop, `"t3"`},
		"a hang":                  {strings.Replace(refuse, "RAISE 'not_t3'", "PERFORM pg_sleep(1000)", 1) + onWindow, drop, `"t3"`},
		"a skipped item":          {skip + onItem, drop, "item_refused"},
		"a skipped window":        {skip + onWindow, drop, `"t3"`},
		"the commit":              {refuse + `CREATE CONSTRAINT TRIGGER r AFTER INSERT ON weir.outbox INITIALLY DEFERRED` + ofT3, drop, `"t3"`},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api)
			db.Exec(t, tt.add)
			c := cutter(t, db.URL())
			for range 2 {
				var usage []string
				for i := range 5 {
					usage = append(usage, fmt.Sprintf("t%d api 1 2026-03-10T12:10:00Z", i))
				}
				insert(t, db, strings.Join(usage, "\n"))
				db.Exec(t, `INSERT INTO weir.flushes (tenant_key) VALUES ('t2'), ('t3')`)
				_, _ = c.Cut(t.Context()) // these two may take the error for another relay's
				cutPast(t, c)
			}
			if got := text(t, db.Pool(), billedSQL); got != "t0 2, t1 2, t2 2, t4 2" {
				t.Errorf("while t3 is refused: %s", got)
			}
			p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
			if said := fmt.Sprint(p); err != nil || strings.Contains(said, "not_t3") != strings.Contains(tt.add, "not_t3") || !strings.Contains(said, tt.named) {
				t.Errorf("want the error and %s named, got %s, %v", tt.named, said, err)
			}
			db.Exec(t, tt.remove)
			c.aside.Until = time.Time{} // a minute has passed
			db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE held IS NOT NULL`)
			cutAll(t, c)
			if got := text(t, db.Pool(), billedSQL); got != "t0 2, t1 2, t2 2, t3 2, t4 2" {
				t.Errorf("afterwards: %s", got)
			}
			if p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db)); err != nil || p.Sources[0].Problem != "" || len(p.Waiting) > 0 {
				t.Errorf("afterwards: %+v, %v", p, err)
			}
			if audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db)); err != nil || len(audits) != 1 || audits[0].Drift() {
				t.Errorf("audit: %+v, %v", audits, err)
			}
		})
	}
}
