package console

import (
	"html"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestPagesShowUnbilledUsageWithoutARelay(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE jobs (id int PRIMARY KEY, account text, n int, at timestamptz DEFAULT now())`)
	s := siteOn(t, db.URL(), `usage: {meters: {units: {}}, tables: {jobs: {tenant: account, at: at, meters: {units: {value: n}}}}}`)
	if _, err := s.admin.Settings.Usage.Followed().Apply(t.Context(), s.admin.Pool, true, time.Minute); err != nil {
		t.Fatal(err)
	}
	s.get("/").has("Not billed until you act 0")

	db.Exec(t, `SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (1, 'a', 29), (2, 'b', 36), (3, '<i>c', 41)`)
	s.get("/").has("Not billed until you act 106")
	for _, path := range []string{"/", "/queue", "/usage"} {
		s.get(path).has("(total) 106 3", "<i>c 41 1", "b 36 1", "a 29 1")
	}
	s.get("/customer?q=a").has("a 29 1").lacks("b 36 1")
	s.get("/customer.csv?q=a").has("unbilled,,tables.loaded,29,")

	dismiss := html.UnescapeString(s.get("/queue").find(`name="of" value="([^"]*)">Preview: dismiss`))
	token := s.post("/decisions", "of", dismiss).has("106 units will never be billed").find(`name="token" value="([^"]*)"`)
	s.post("/decisions", "of", dismiss, "token", token, "reason", "copies")
	s.get("/").has("Not billed until you act 0")

	db.Exec(t, `ALTER TABLE jobs RENAME n TO amount; INSERT INTO jobs VALUES (4, 'a', 1000)`)
	s.get("/").has("Not billed until you act unknown")
	s.get("/usage").has("isn't counted: an unknown amount of units")
	s.get("/queue").has("n, renamed to amount").lacks("Preview: dismiss")
}

func TestUsageWithoutAMeterIsNotCalledOneMeter(t *testing.T) {
	db := pgtest.Migrated(t)
	s := siteOn(t, db.URL(), `usage: {meters: {units: {}}}`)
	db.Exec(t, `
INSERT INTO weir.strays (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
VALUES ('usage', 'acme', 'unit', now(), '{}', '', now(), 1, 70, 1, 70, 70, now())`)
	s.get("/").has("Not billed until you act 70 on one meter")

	db.Exec(t, `UPDATE weir.strays SET meter = ''`)
	s.get("/").has("Not billed until you act 70").lacks("on one meter")
}
