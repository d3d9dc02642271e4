package migrations_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// The manual's query for an old job fails for a mistyped meter: "weir doesn't bill it" would have both bill it.
func TestBillsAboutAMistypedMeter(t *testing.T) {
	pgtest.LongCore(t)
	page, err := os.ReadFile("../docs/billing/cutover.md")
	if err != nil {
		t.Fatal(err)
	}
	query := regexp.MustCompile(`SELECT [^;]*weir\.bills[^;]*`).FindString(string(page))
	db := pgtest.AtVersion(t, 62)
	job := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`, `GRANT EXECUTE ON FUNCTION weir.bills TO %s`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `
INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test');
CREATE TABLE public.requests AS SELECT 1 AS id, 'acme' AS account, 7000 AS tokens, now() AS created_at, false AS reported;
GRANT SELECT ON public.requests TO `+job)

	if pg := as(t, db, job, query); pg != nil || one[bool](t, db, `SELECT EXISTS (`+query+`)`) {
		t.Errorf("want nothing for the job to report, got a row or %v", pg)
	}
	pg := as(t, db, job, strings.Replace(query, "'tokens'", "'token'", 1))
	if pg == nil || pg.Code != "42704" || !strings.Contains(pg.Message, `"token"`) || !strings.Contains(pg.Detail, "tokens") {
		t.Errorf("want an error that names both meters, got %+v", pg)
	}
	if one[bool](t, db, `SELECT weir.bills('acme', 'token', now())`) {
		t.Error("weir claims to bill an unknown meter")
	}
}
