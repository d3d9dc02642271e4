package outboxtable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestPreviewSaysWhereRowsGo(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`INSERT INTO public.t (k) VALUES ('paid'), ('paid'), (NULL)`)
	with := func(where, unmatched string) Settings {
		return settings(func(e *Entry) {
			deleting(e)
			e.Unmatched = unmatched
			e.Items["events"] = Item{Where: where}
		})
	}
	twoEntries := with("", "")
	twoEntries["u"] = settings(func(e *Entry) { e.Pending = "id = 1" })["t"]
	for i, step := range []struct {
		settings Settings
		preview  []string
	}{
		{with("k = 'paid'", ""), []string{"events gets 2 of them", "1 of them goes to no lane", "left pending and unsent"}},
		{with("k = 'paid'", "skip"), []string{"1 of them goes to no lane", "DELETED"}},
		{with("k = 'paid'", "hold"), nil},
		{with("k = 'payed'", "hold"), []string{"events gets 0 of them", "3 of them go to no lane", "left pending and unsent"}},
		{with("k = 'payed'", "skip"), []string{"DELETED"}},
		{with("k::int > 0", "skip"), []string{"fails for some rows"}},
		{twoEntries, []string{"subscriptions.u takes 1 of them too", "items: {"}},
	} {
		changes, err := step.settings.ToConfirm(t.Context(), db.Pool())
		for _, want := range step.preview {
			if !strings.Contains(fmt.Sprint(changes), want) {
				t.Errorf("step %d: want %q in %v, %v", i, want, changes, err)
			}
		}
		if _, err := step.settings.Apply(t.Context(), db.Pool(), step.preview != nil); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
	}
}

func TestLettingRepeatsGoIsConfirmed(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table)
	if _, err := settings(nil).Apply(t.Context(), db.Pool(), true); err != nil {
		t.Fatal(err)
	}
	for _, change := range []func(*Entry){
		func(e *Entry) { e.Key = "id" },
		func(e *Entry) { e.Items["events"] = Item{SubjectRef: "'public.t:' || id"} },
	} {
		if _, err := settings(change).Apply(t.Context(), db.Pool(), false); !strings.Contains(fmt.Sprint(err), "NEVER SENT") {
			t.Errorf("without a confirmation: %v", err)
		}
		for _, confirmed := range []bool{true, false} {
			if applied, err := settings(change).Apply(t.Context(), db.Pool(), confirmed); err != nil || (len(applied) == 1) != confirmed {
				t.Errorf("applied %v: %v", applied, err)
			}
		}
	}
}

func TestEntriesWithTheirOwnMarksDoNotOverlap(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`ALTER TABLE public.t ADD hooked bool; INSERT INTO public.t DEFAULT VALUES`)
	both := settings(func(e *Entry) {
		e.Pending = "hooked IS NULL"
		e.AfterMove = "set hooked = true"
	})
	both["u"] = settings(nil)["t"]
	if changes, err := both.ToConfirm(t.Context(), db.Pool()); err != nil || strings.Contains(fmt.Sprint(changes), " too") {
		t.Errorf("%v, %v", changes, err)
	}
}

func TestNoAdviceForAnIndexThatExists(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table)
	for _, step := range []struct {
		change, pending string
		advised         bool
	}{{"SELECT", "", false}, {"SELECT", "sent IS NULL", true}, {"CREATE INDEX ON public.t (id) WHERE sent IS NULL", "sent IS NULL", false}} {
		db.Exec(t, step.change)
		got, err := settings(func(e *Entry) { e.Pending = step.pending }).examine(t.Context(), db.Pool(),
			func(e Entry, facts tableFacts) []Warning { return []Warning{e.expensiveLook(facts, 2*mostPages)} })
		if err != nil || strings.Contains(fmt.Sprint(got), "CREATE INDEX") != step.advised {
			t.Errorf("%+v: %v, %v", step, got, err)
		}
	}
}

func TestReferencesOfSeveralDatabases(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table)
	second := settings(func(e *Entry) { e.KeyVersion = 2 })
	for i, step := range []struct {
		settings  Settings
		reference string // a regular expression
		collides  bool
	}{
		{settings(nil), "public.t:1", true},
		{settings(nil).AmongSeveral("us"), "public.t:2", true},
		{Settings{"renamed": settings(nil)["t"]}.AmongSeveral("us"), "public.t:3", true},
		{second.AmongSeveral("us"), "us/public.t@2:4", false},
		{second, "us/public.t@2:5", false},
		{settings(nil).AmongSeveral("eu"), "eu/public.t:6", true}, // as in a copy of that database
		{second.AmongSeveral(""), "[0-9a-f-]{13}/public.t@2:7", false},
	} {
		if _, err := step.settings.Apply(t.Context(), db.Pool(), true); err != nil {
			t.Fatal(err)
		}
		db.Exec(t, `INSERT INTO public.t (k, payload) VALUES ('acme', '{}'); SELECT weir.move_searched(name, 1000, NULL, NULL, NULL, 0, 0, false, '{}') FROM weir.outbox_tables`)
		const sql = `SELECT count(*) FROM weir.outbox WHERE subject_ref ~ $1`
		if n, err := fetch.Value[int](t.Context(), db.Pool(), "count", sql, "^"+step.reference+"$"); n != 1 {
			t.Errorf("step %d: %d items have the reference %s: %v", i, n, step.reference, err)
		}
		warnings, err := step.settings.Collisions(t.Context(), db.Pool(), "us", []string{"eu", "us"})
		if err != nil || (len(warnings) > 0) != step.collides {
			t.Errorf("step %d: %v, %v", i, warnings, err)
		}
	}
}

func TestTriggerWarnings(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, table+`CREATE FUNCTION public.f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'`)
	for _, step := range []struct{ change, want string }{
		{`CREATE TRIGGER unfired AFTER INSERT OR DELETE ON public.t EXECUTE FUNCTION public.f()`, ""},
		{`CREATE TRIGGER fired AFTER UPDATE ON public.t EXECUTE FUNCTION public.f()`, "as a superuser"},
		{`ALTER FUNCTION public.f SECURITY DEFINER`, "as a superuser"},
		{`ALTER FUNCTION public.f OWNER TO pg_monitor; ALTER FUNCTION public.f SET search_path = public`, "temporary tables"},
		{`ALTER FUNCTION public.f SET search_path = public, pg_temp`, ""},
		{`GRANT ALL ON public.t TO pg_monitor`, "REVOKE TRIGGER ON public.t FROM pg_monitor"},
	} {
		db.Exec(t, step.change)
		got, err := settings(nil).Warnings(t.Context(), db.Pool())
		if err != nil || (len(got) == 0) != (step.want == "") || !strings.Contains(fmt.Sprint(got), step.want) {
			t.Errorf("after %s: want %q, got %v, %v", step.change, step.want, got, err)
		}
	}
}
