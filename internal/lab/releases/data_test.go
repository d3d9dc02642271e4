package releases

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/trial/postgres"
)

// upgrade takes the database that a release has filled through docs/upgrading.md, with the release's settings.
func (s *site) upgrade(now build) {
	t := s.T
	s.db.Exec(t, `BEGIN; SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = inserted_at - interval '500 days' WHERE id = 1;
UPDATE weir.deliveries SET accepted_at = accepted_at - interval '500 days', confirmed_at = confirmed_at - interval '500 days' WHERE id = 1;
COMMIT`)
	s.build = now
	restore := func() {}
	if s.release == first {
		s.renameSettings()
		s.enqueueOversized()
		restore = s.followFix()
	}
	s.db.Exec(t, `CREATE TABLE public.before AS SELECT to_jsonb(i) AS item FROM weir.items i`)
	s.mustMigrate()
	restore()
	if n := s.count(`SELECT count(*) FROM public.before WHERE NOT EXISTS (SELECT FROM weir.items i WHERE to_jsonb(i) @> item)`); n != 0 {
		t.Errorf("the migrations have changed %d items", n)
	}
	if r := s.weir("operations", "--item", "6"); !strings.Contains(r.stdout, "looked into it") {
		t.Errorf("operations: %+v", r)
	}

	s.db.Exec(t, `SELECT weir.enqueue('t', 'later', 'test', '1', $1::jsonb)`, s.payload("cus_later", ""))
	s.weir("run", "--once")
	s.billedOnce()
	const aged = `SELECT count(*) FROM weir.outbox WHERE id = 1`
	if kept := s.count(aged) == 1; kept != (s.release == first) {
		t.Errorf("an old item is kept by default: %v", kept)
	}
	if r := s.weir("retention"); strings.Contains(r.stdout, "No lane removes items") != (s.release == first) {
		t.Errorf("retention: %+v", r)
	}
	s.weir("run", "--once", "--set", "lanes.stripe.remove=confirmed")
	if s.count(aged) != 0 {
		t.Error("an old item stays although the lane asks for its removal")
	}
}

// renameSettings corrects what weir config check refuses in the first release's settings.
func (s *site) renameSettings() {
	r := s.run(s.T, []string{"WEIR_CONFIG=" + s.config}, "config", "check")
	if r.code == 0 || strings.Count(r.stderr, "has another name now") != 2 {
		s.Errorf("config check: %+v", r)
	}
	s.config = s.withNewNames()
}

// withNewNames returns a copy of the settings that has today's names.
func (s *site) withNewNames() (path string) {
	names := strings.NewReplacer("settle_delay", "grace", "reads_per_hour", "requests_per_hour")
	return write(s.T, "weir.yaml", names.Replace(read(s.T, s.config)))
}

// billedOnce checks that only the items that work has rejected or held back are unbilled, and none is billed twice.
func (s *site) billedOnce() {
	s.Helper()
	rows, _ := s.db.Pool().Query(s.Context(), `SELECT identifier FROM weir.items WHERE id NOT IN (4, 6, 7)`)
	identifiers, err := pgx.CollectRows(rows, pgx.RowTo[string])
	must(s.T, err)
	for _, identifier := range identifiers {
		if entry, _ := s.stripe.Entry(identifier); entry.Billed != 1 || entry.Received != 1 {
			s.Errorf("%+v\n%.2000s", entry, s.weir("show", identifier).stdout)
		}
	}
}

// enqueueOversized enqueues items that only the first release takes.
func (s *site) enqueueOversized() {
	dimensions := map[string]string{}
	for i := range 60 {
		dimensions[fmt.Sprint("dimension_", i)] = "value"
	}
	for field, value := range map[string]any{"dimensions": dimensions, "note": strings.Repeat("x", 2<<20)} {
		text, err := json.Marshal(value)
		must(s.T, err)
		s.db.Exec(s.T, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, field, s.payload("cus_"+field, fmt.Sprintf(", %q: %s", field, text)))
	}
}

// followFix puts a view and a foreign key in the migrations' way, and does what weir migrate up says about them. It returns
// the step after the migration.
func (s *site) followFix() (restore func()) {
	s.db.Exec(s.T, `
CREATE VIEW public."Open items" AS SELECT * FROM weir.deliveries;
GRANT SELECT ON public."Open items" TO pg_monitor;
CREATE TABLE public.lines (item bigint REFERENCES weir.outbox);
INSERT INTO public.lines VALUES (2)`)
	r := s.migrate()
	if r.code != 1 || s.count(`SELECT max(version_id) FROM weir.migrations`) != 2 {
		s.Fatalf("migrate up: %+v", r)
	}
	s.Log(r.stderr)
	bin, err := postgres.Find(s.Context())
	must(s.T, err)
	dir := s.TempDir()
	url, _, _ := strings.Cut(s.db.URL(), "?") // an older libpq doesn't know all of its parameters
	shell := func(line string) {
		execute(s.T, dir, "env", "PATH="+bin.Dir, "WEIR_DATABASE_URL="+url, "/bin/sh", "-c", line)
	}
	for line := range strings.Lines(r.stderr) {
		if strings.HasPrefix(line, "  pg_dump ") {
			shell(line)
		} else if strings.HasPrefix(line, "  ") {
			s.db.Exec(s.T, line)
		}
	}
	return func() {
		shell(`psql --file=views.sql "$WEIR_DATABASE_URL"`)
		if s.count(`SELECT count(*) FROM public."Open items" JOIN public.lines ON item = id WHERE has_table_privilege('pg_monitor', 'public."Open items"', 'SELECT')`) != 1 {
			s.Error("the view or its grant is lost")
		}
	}
}
