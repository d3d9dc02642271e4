package attach

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// released is how release df61312 attaches a table.
const released = `
ALTER TABLE calls ADD COLUMN weir_xact xid8 NOT NULL DEFAULT '0';
CREATE INDEX calls_weir_xact_idx ON calls (weir_xact);
ALTER TABLE calls ALTER COLUMN weir_xact SET DEFAULT pg_current_xact_id();
CREATE VIEW weir.source_calls AS
SELECT tenant_key, 'calls'::text AS meter, value::numeric, at, '{}'::jsonb AS dimensions, NULL::text AS key, weir_xact AS xact FROM calls;
SELECT weir.attach_usage('calls');`

// A table that the last release has attached goes on counting, and weir notices its replacement without triggers.
func TestTableOfTheLastRelease(t *testing.T) {
	pgtest.Long(t)
	a := app{t, pgtest.AtVersion(t, 37)}
	a.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('calls', 'sum', 'test', '0');` + plain + `; INSERT INTO calls (value) VALUES (1)`)
	a.exec(released)
	a.exec(`INSERT INTO calls (value) VALUES (10)`)
	if err := migrations.Up(t.Context(), a.db.URL()); err != nil {
		t.Fatal(err)
	}
	a.shows("10", "")
	a.unwatched("without weir's triggers")
	a.exec(replace + `INSERT INTO calls (value) VALUES (500); INSERT INTO weir.flushes (tenant_key) VALUES ('t')`)
	a.shows("10", "was replaced")
	a.attach(Options{})
	a.shows("510", "")
	a.unwatched("")
}

// A table whose owner hasn't chosen for or against triggers is a problem once rows are updated or deleted.
func TestWritesWithoutTriggers(t *testing.T) {
	for write, choice := range map[string]string{`UPDATE calls SET value = 900`: "guard", `INSERT INTO calls (value) VALUES (5); DELETE FROM calls`: "unguard"} {
		a := app{t, pgtest.Migrated(t)}
		a.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('calls', 'sum', 'test', '0');` + plain + ";" + released)
		a.exec(`INSERT INTO calls (value) VALUES (10)`)
		a.shows("10", "")
		a.exec(write + `; SELECT pg_stat_force_next_flush()`)
		pgtest.Eventually(t, time.Minute, func() bool { return text(t, a.db, `SELECT problem FROM weir.view_problem('source_calls')`) != "" })
		a.shows("10", "has had rows updated or deleted")
		if _, err := Detach(t.Context(), fresh(t, a.db), "calls", false); err != nil {
			t.Error(err)
		}
		a.exec(`SELECT weir.` + choice + `('source_calls')`)
		a.shows("10", "")
	}
}
