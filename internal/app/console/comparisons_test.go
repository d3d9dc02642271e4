package console

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestPagesBeginWithTheTable(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE jobs (id int PRIMARY KEY, account text, n int, at timestamptz DEFAULT now())`)
	s := siteOn(t, db.URL(), `usage: {meters: {units: {}}, tables: {jobs: {tenant: account, at: at, meters: {units: {value: n}}}}}`)
	if _, err := s.admin.Settings.Usage.Followed().Apply(t.Context(), s.admin.Pool, true, time.Minute); err != nil {
		t.Fatal(err)
	}
	s.get("/").find(`data-gap="(recorded)"`)
	s.get("/usage").has("units not compared")

	db.Exec(t, `INSERT INTO jobs VALUES (1, 'a', 29); ALTER TABLE jobs ALTER n TYPE int USING 30`)
	comparer := follow.Comparer{DB: s.admin.Pool, Config: follow.DefaultComparison()}
	if err := comparer.All(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/usage", "/customer?q=a"} {
		s.get(path).has("public.jobs", "units differs", "rows from before")
	}
}
