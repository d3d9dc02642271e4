package releases

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// mergeAfter matches the line that the changelog says to delete.
var mergeAfter = regexp.MustCompile(`(?m)^ *merge_after:.*\n`)

// keepsWhatInitSetUp upgrades the tables, view and settings of a release's weir init. Today's relay goes on billing
// the payer's rows once, and sends nothing for the free account.
func keepsWhatInitSetUp(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	settings, _, _ := strings.Cut(read(t, s.config), "reconcile:")
	s.config = write(t, "weir.yaml", settings)
	s.db.Exec(t, read(t, filepath.Join(old.source, "examples/saas/schema.sql")))
	s.subscribe("cus_Q1")
	s.weir("init", "--old-job=no", "--meter=tokens=input_tokens", "--apply")
	record := func(value int) {
		s.db.Exec(t, `INSERT INTO requests (account_id, input_tokens, output_tokens) SELECT id, $1, 0 FROM accounts`, value)
	}
	sent := func(want int) {
		t.Helper()
		const sql = `SELECT coalesce(sum((payload ->> 'value')::numeric), 0)::bigint FROM weir.outbox`
		if n := s.count(sql); n != want {
			t.Fatalf("the outbox has %d, want %d", n, want)
		}
	}
	record(1)
	s.weir("run", "--once", "--flush")
	sent(1)

	record(2) // while no relay runs
	s.build = now
	s.config = write(t, "weir.yaml", mergeAfter.ReplaceAllString(read(t, s.config), ""))
	s.mustMigrate()
	record(4)
	s.weir("run", "--once", "--flush")
	sent(7)
	if old.commit == fourth { // later releases create no view: their settings have the query
		if n := s.count(`SELECT count(*) FROM public.weir_customers`); n != 2 {
			t.Errorf("the view has %d of 2 accounts", n)
		}
	}
	if r := s.weir("doctor"); r.code != 0 {
		t.Errorf("doctor: %+v", r)
	}
	s.invoiced(7)
}
