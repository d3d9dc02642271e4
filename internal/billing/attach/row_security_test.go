package attach

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const (
	// hideOneRow adds two rows, and a policy that hides one of them from the view's owner.
	hideOneRow = `
GRANT SELECT ON calls TO pg_signal_backend;
ALTER VIEW weir.source_calls OWNER TO pg_signal_backend;
ALTER TABLE calls ENABLE ROW LEVEL SECURITY;
CREATE POLICY small ON calls USING (value < 10);
INSERT INTO calls (value) VALUES (5), (10)`

	allowEveryRow = `CREATE POLICY weir ON calls FOR SELECT TO pg_signal_backend USING (true)`
	shareTheOwner = `ALTER TABLE calls OWNER TO pg_signal_backend`
)

// A relay counts nothing under any policy. It says what helps, and that does help.
func TestRowSecurityInARelay(t *testing.T) {
	a := attached(t, plain, Options{})
	pool := relaytest.Pool(t, a.db)
	owner := text(t, a.db, `SELECT quote_ident(current_database() || '_viewer')`) // Postgres's own roles can't be altered
	a.exec(`CREATE ROLE ` + owner)
	for _, change := range []string{hideOneRow, allowEveryRow} {
		a.exec(strings.ReplaceAll(change, "pg_signal_backend", owner))
		cutter := pass.Cutter{DB: pool, Source: "calls"}
		if _, err := cutter.Cut(t.Context()); !strings.Contains(pgerr.Fix(err), "BYPASSRLS for the owner of the view") {
			t.Errorf("the cut returned %v, with the advice %q", err, pgerr.Fix(err))
		}
		progress, err := report.ReadProgress(t.Context(), pool)
		if err != nil {
			t.Fatal(err)
		}
		advises := func(s report.SourceProgress) bool {
			return s.Source == "calls" && s.Rows == 0 && strings.Contains(s.Problem, "give the view's owner BYPASSRLS")
		}
		if !slices.ContainsFunc(progress.Sources, advises) {
			t.Errorf("want no row counted, and advice, got %+v", progress.Sources)
		}
	}
	a.exec(`ALTER ROLE ` + owner + ` BYPASSRLS`)
	a.shows("15", "")
}

// On a program's own connections Postgres applies policies silently. Rows wait while one may hide some from the view,
// and count once none does.
func TestRowSecurityOnPlainConnections(t *testing.T) {
	pgtest.Long(t)
	for _, fix := range []string{allowEveryRow, shareTheOwner} {
		a := attached(t, plain, Options{})
		a.exec(hideOneRow)
		a.showsOn(a.db.Pool(), "0", "row security may hide")
		a.exec(fix)
		a.showsOn(a.db.Pool(), "15", "")
		a.exec(`DROP POLICY IF EXISTS weir ON calls; ALTER TABLE calls FORCE ROW LEVEL SECURITY; SELECT weir.unguard('source_calls')`)
		a.showsOn(a.db.Pool(), "15", "")
		a.unwatched("row security hides")
		a.refuses(`SELECT weir.guard('source_calls')`, "row security may hide")
	}
}
