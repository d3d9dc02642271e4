package migrations_test

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// What release 77ac999 allowed still works, or the changelog lists it.
func TestWhatTheFirstReleaseAllowed(t *testing.T) {
	page, err := os.ReadFile("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	_, breaks, _ := strings.Cut(string(page), "### What doesn't work as in 0.1.0")
	then, db := pgtest.New(t), pgtest.Migrated(t)
	pgtest.UpTo(t, then.URL(), 2)
	grants := []string{`GRANT USAGE ON SCHEMA weir TO %s`, `GRANT SELECT, INSERT, DELETE ON weir.outbox, weir.deliveries, weir.inbox TO %s`}
	producers := map[*pgtest.DB]string{then: role(t, then, grants...), db: role(t, db, grants...)}
	const longID = `message_id = (SELECT left(string_agg(md5(n::text), ''), 2000) FROM generate_series(1, 63) n)`
	for _, tt := range []struct {
		statements string
		listed     string // "": it works
	}{
		{outbox("traceparent = ''"), ""},
		{inbox(longID), ""},
		{outbox("inserted_at = now()"), ""},
		{outbox("subject_ref = 'a '"), "begins or ends with a space"},
		{outbox(`subject_ref = U&'e\0301'`), "normal form C"},
		{outbox("subject_kind = 'window'"), "the `subject_kind` `window`"},
		{outbox("inserted_at = now() - interval '1 hour'"), "`inserted_at`"},
		{outbox() + `; DELETE FROM weir.deliveries; DELETE FROM weir.outbox`, "in two statements"},
	} {
		if pg := as(t, then, producers[then], tt.statements); pg != nil {
			t.Errorf("77ac999 refused it too: %v\n%s", pg, tt.statements)
		}
		if pg := as(t, db, producers[db], tt.statements); (pg == nil) != (tt.listed == "") {
			t.Errorf("got %v:\n%s", pg, tt.statements)
		}
		if !strings.Contains(breaks, tt.listed) {
			t.Errorf("CHANGELOG.md doesn't list %q", tt.listed)
		}
	}
}
