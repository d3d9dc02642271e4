package outboxtable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const table = `CREATE TABLE public.t (id bigserial PRIMARY KEY, k text, payload jsonb, sent bool, created_at timestamptz);`

// settings returns those for public.t, after a change.
func settings(change func(*Entry)) Settings {
	e := Entry{Table: "public.t", Pending: "sent IS NULL", OrderBy: "id", OrderKey: "k", AfterMove: "set sent = true",
		Items: map[string]Item{"events": {}}}
	if change != nil {
		change(&e)
	}
	return Settings{"t": e}
}

func deleting(e *Entry) { e.AfterMove = "delete" }

func TestNoRowMovesUnconfirmed(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), nil)
	db.Exec(t, table+`INSERT INTO public.t (created_at, sent) VALUES (now() - interval '90 days 1 hour', NULL), (now(), NULL), (now(), true)`)
	for i, step := range []struct {
		settings         Settings
		preview, applied string
	}{
		{settings(nil), "2 rows are pending now. By created_at, the oldest is 90 days", "[subscriptions.t]"},
		{settings(nil), "", "[]"},
		{nil, "", "[]"},
		{settings(func(e *Entry) { e.Items["more"] = Item{Payload: `'{"a": "$json$ 100%"}'`} }), "", "[subscriptions.t]"},
		{settings(func(e *Entry) { e.Pending = "sent IS NOT FALSE -- all" }), "3 rows are pending", "[subscriptions.t]"},
		{settings(func(e *Entry) { deleting(e) }), "and delete them", "[subscriptions.t]"},
		{Settings{}, "Stop moving", "[the removal of subscriptions.t]"},
	} {
		changes, err := step.settings.ToConfirm(t.Context(), pool)
		if err != nil || (len(changes) == 0) != (step.preview == "") || !strings.Contains(fmt.Sprint(changes), step.preview) {
			t.Fatalf("step %d: the preview is %v, %v", i, changes, err)
		}
		if step.preview != "" {
			if _, err := db.Pool().Exec(t.Context(), step.settings.SQL()); err == nil || !strings.Contains(err.Error(), step.preview) {
				t.Errorf("step %d without a confirmation: %v", i, err)
			}
		}
		applied, err := step.settings.Apply(t.Context(), pool, step.preview != "")
		if err != nil || fmt.Sprint(applied) != step.applied {
			t.Fatalf("step %d: applied %v, %v", i, applied, err)
		}
		db.Exec(t, "SELECT;"+step.settings.SQL())
		if differing, err := step.settings.Differences(t.Context(), pool); err != nil || len(differing) > 0 {
			t.Errorf("step %d: %v differ, %v", i, differing, err)
		}
	}
	const sql = `SELECT count(*) FROM pg_publication_tables WHERE pubname = 'weir_inserts'`
	if n, err := fetch.Value[int](t.Context(), pool, "count", sql); n != 0 || err != nil {
		t.Errorf("%d tables are still published: %v", n, err)
	}
}

func TestErrorNamesTheSetting(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), nil)
	db.Exec(t, table+`CREATE VIEW public.v AS TABLE public.t; CREATE TABLE public.keyless (LIKE public.t);
		CREATE TABLE public.tree (LIKE public.t INCLUDING INDEXES, parent bigint REFERENCES public.tree ON DELETE CASCADE)`)
	for want, change := range map[string]func(*Entry){
		".table: there is no table":          func(e *Entry) { e.Table = "public.none" },
		".table: public.v is not a table":    func(e *Entry) { e.Table = "public.v" },
		".key: public.keyless has no primar": func(e *Entry) { e.Table = "public.keyless" },
		".after_move: deleting a row":        func(e *Entry) { e.Table = "public.tree"; deleting(e) },
		".pending: column \"pending\"":       func(e *Entry) { e.Pending = "k = pending" },
		".order_by: column":                  func(e *Entry) { e.OrderBy = "seq" },
		".order_key: column":                 func(e *Entry) { e.OrderKey = "aggregate" },
		".after_move: column":                func(e *Entry) { e.AfterMove = "set status = 1" },
		".time_zone: invalid":                func(e *Entry) { e.TimeZone = "Mars/Olympus" },
		".items.events.payload: cannot cast": func(e *Entry) { e.Items["events"] = Item{Payload: "id"} },
	} {
		if _, err := settings(change).ToConfirm(t.Context(), pool); err == nil || !strings.HasPrefix(err.Error(), "subscriptions.t"+want) {
			t.Errorf("want %s, got %v", want, err)
		}
	}
}

func TestWarnings(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`
ALTER TABLE public.t ADD began timestamptz DEFAULT now(), ADD clock timestamptz DEFAULT clock_timestamp(), ADD u uuid,
      ADD "Second" timestamptz(0), ADD cached int GENERATED ALWAYS AS IDENTITY (CACHE 20), ADD zoneless timestamp,
      ADD identity int GENERATED ALWAYS AS IDENTITY, ADD utc timestamp DEFAULT (clock_timestamp() AT TIME ZONE 'UTC');
CREATE TABLE public.child (t bigint REFERENCES public.t ON DELETE CASCADE);
CREATE SCHEMA a CREATE TABLE t (id int);
CREATE SCHEMA b CREATE TABLE t (id int);
ALTER DATABASE `+db.Name()+` SET TimeZone = 'Europe/Paris'`)
	pool := pgtest.Open(t, db.URL(), nil)
	orderedBy := func(order string) Settings { return settings(func(e *Entry) { e.OrderBy = order }) }
	twoSchemas := settings(nil)
	twoSchemas["a"] = Entry{Table: "a.t", OrderBy: "id"}
	for i, c := range []struct {
		settings Settings
		want     string
	}{
		{settings(nil), ""},
		{orderedBy("clock"), "ORMs"},
		{orderedBy("began, id"), "set order_by: id,"},
		{settings(func(e *Entry) { e.OrderBy = "began"; e.OrderKey = "" }), ""},
		{orderedBy("created_at"), "isn't known to rise"},
		{orderedBy("id DESC"), "isn't known to rise"},
		{orderedBy("identity, k"), ""},
		{orderedBy("utc"), "ORMs"},
		{settings(func(e *Entry) { e.Key = "id" }), "key is built from id"},
		{settings(func(e *Entry) { e.Key = "payload ->> 'id'" }), ""},
		{settings(func(e *Entry) { e.Items["events"] = Item{SubjectRef: "'r'||identity"} }), "different databases"},
		{orderedBy("u"), "random"},
		{orderedBy(`"Second"`), "too coarse"},
		{orderedBy("cached"), "CACHE 1"},
		{settings(func(e *Entry) { e.Pending = "zoneless <= now()" }), "Europe/Paris"},
		{settings(func(e *Entry) { e.Pending = "zoneless <= now()"; e.TimeZone = "UTC" }), ""},
		{settings(deleting), "public.child"},
		{twoSchemas, "b.t"},
	} {
		got, err := c.settings.Warnings(t.Context(), pool)
		if err != nil || (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("case %d: want %q, got %v, %v", i, c.want, got, err)
		}
	}
}

func TestDeadRowsAndPollingAreReported(t *testing.T) {
	pgtest.Long(t)
	cluster := pgtest.Installed(t, nil) // no other test's transaction keeps dead rows here
	pool := pgtest.Open(t, cluster.URL("postgres"), machine.SessionParameters())
	exec := func(sql string) {
		t.Helper()
		if _, err := pool.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	s := settings(nil)
	reports := func(when, want string) {
		t.Helper()
		got, err := s.Slowdowns(t.Context(), pool, true)
		if err != nil || (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s: want %q, got %v, %v", when, want, got, err)
		}
	}
	exec(table)
	exec(`INSERT INTO public.t (k, sent) SELECT repeat('x', 1000), true FROM generate_series(1, 3000)`)
	if _, err := s.Apply(t.Context(), pool, true); err != nil {
		t.Fatal(err)
	}
	reports("without an index", "CREATE INDEX CONCURRENTLY ON public.t (id) WHERE sent IS NULL")
	exec(`CREATE INDEX ON public.t (id) WHERE sent IS NULL`)
	exec(`UPDATE public.t SET sent = NULL`)
	reports("with a backlog", "")

	old, err := pgtest.Open(t, cluster.URL("postgres"), nil).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := old.Exec(t.Context(), `SELECT pg_current_xact_id()`); err != nil {
		t.Fatal(err)
	}
	exec(`UPDATE public.t SET sent = true`)
	reports("beside an old transaction", "dead rows")
	if err := old.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	exec(`VACUUM public.t`)
	reports("after VACUUM", "")

	exec(`ALTER PUBLICATION weir_inserts DROP TABLE public.t`)
	reports("outside the publication", "wake no relay")
}
