package count

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// plan is what a relay says that has one meter, with a key of mode.
func plan(relay, mode string, m Meter) Plan {
	return Plan{Relay: relay, Meters: Describe(map[string]Meter{"api": m}, map[string]Address{"stripe": {Mode: mode, MappingVersion: "1"}})}
}

// A relay changes no meter that another living one needs as it is, and never its mode.
func TestRelaysLeaveEachOthersMeters(t *testing.T) {
	db := pgtest.Migrated(t)
	m, other := DefaultMeter(), DefaultMeter()
	other.Event, other.Grace = "calls", time.Minute
	live, test, changed := plan("live", "live", m), plan("test", "test", m), plan("changed", "live", other)
	for _, step := range []struct {
		what   string
		me     Plan
		others []Plan
		want   string // the stored settings
		differ string
	}{
		{"the first", live, nil, "live 00:02:00 {}", ""},
		{"another mode", test, []Plan{live}, "live 00:02:00 {}", "test api: mode is live, not test"},
		{"another mode, alone", test, nil, "live 00:02:00 {}", "test api: mode is live, not test"},
		{"other settings", changed, []Plan{test, live}, "live 00:02:00 {}", `changed api: grace is 00:02:00, not 00:01:00; payload is {}, not {"meter": "calls"}, test api: mode is live, not test`},
		{"other settings, when the old ones are needed no more", changed, []Plan{test}, `live 00:01:00 {"meter": "calls"}`,
			`test api: grace is 00:01:00, not 00:02:00; mode is live, not test; payload is {"meter": "calls"}, not {}`},
	} {
		if _, err := Configure(t.Context(), relaytest.Pool(t, db), step.me.Meters, step.others); err != nil {
			t.Fatal(err)
		}
		if got := text(t, db.Pool(), `SELECT string_agg(concat_ws(' ', mode, grace, payload), ', ') FROM weir.meters`); got != step.want {
			t.Errorf("%s: want %s, got %s", step.what, step.want, got)
		}
		found, err := Differences(t.Context(), relaytest.Pool(t, db), append([]Plan{step.me}, step.others...))
		if err != nil {
			t.Fatal(err)
		}
		var differ []string
		for _, d := range found {
			differ = append(differ, d.Relay+" "+d.Meter+": "+d.What)
		}
		if got := strings.Join(differ, ", "); got != step.differ {
			t.Errorf("%s: want the differences\n%s\ngot\n%s", step.what, step.differ, got)
		}
	}
}

// A relay emits no window that its key can't send: a relay that can does, and no usage is lost meanwhile.
func TestWindowsWaitForTheirMode(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'live', '0'), ('trial', 'sum', 'test', '0')`)
	test, live := cutter(t, db.URL()), cutter(t, db.URL())
	test.Modes, live.Modes = map[string]string{"stripe": "test"}, map[string]string{"stripe": "live"}
	if got := emitted(t, db, test, "t api 1 2026-03-10T12:10:00Z\n t trial 1 2026-03-10T12:10:00Z"); got != "trial/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z" {
		t.Errorf("the relay with a test key has emitted %s", got)
	}
	if done, err := test.Cut(t.Context()); err != nil || done.More || !done.Next.IsZero() {
		t.Errorf("want it to wait for nothing, got %+v, %v", done, err)
	}
	if got := emitted(t, db, live, ""); got != "api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 1 2026-03-10T12:10:00Z" {
		t.Errorf("the relay with a live key has emitted %s", got)
	}
}

// A person changes the mode of a meter, and sees before what that concerns.
func TestSetMode(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('api', 'sum', 'test'), ('b', 'sum', 'test'), ('c', 'sum', 'live')`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	db.Exec(t, `UPDATE weir.meters SET grace = '30 days'`)
	cutAll(t, cutter(t, db.URL()))
	for _, agreed := range []bool{false, true} {
		moved, err := SetMode(t.Context(), db.Pool(), "live", []string{"api", "c"}, func([]Moved) bool { return agreed })
		if err != nil || len(moved) != 1 || moved[0] != (Moved{"api", "test", 1}) {
			t.Errorf("got %+v, %v", moved, err)
		}
		want := map[bool]string{false: "api test, b test, c live", true: "api live, b test, c live"}[agreed]
		if got := text(t, db.Pool(), `SELECT string_agg(meter || ' ' || mode, ', ' ORDER BY meter) FROM weir.meters`); got != want {
			t.Errorf("want %s, got %s", want, got)
		}
	}
}

// A misspelt name is an error. Otherwise the meter that was meant would stay in test mode unnoticed.
func TestSetModeRefusesUnknownMeters(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('api', 'sum', 'test'), ('tokens', 'sum', 'test')`)
	agree := func([]Moved) bool { return true }
	for _, names := range [][]string{{"tokns"}, {"api", "tokns"}} {
		_, err := SetMode(t.Context(), db.Pool(), "live", names, agree)
		if !errors.Is(err, ErrUnknownMeter) || !strings.Contains(err.Error(), `"tokns"`) {
			t.Errorf("%v: want an error that names tokns, got %v", names, err)
		}
	}
	if got := text(t, db.Pool(), `SELECT string_agg(DISTINCT mode, ', ') FROM weir.meters`); got != "test" {
		t.Errorf("want all meters in test mode still, got %s", got)
	}
	if moved, err := SetMode(t.Context(), db.Pool(), "live", nil, agree); err != nil || len(moved) != 2 {
		t.Errorf("without names, want both meters changed, got %+v, %v", moved, err)
	}
}
