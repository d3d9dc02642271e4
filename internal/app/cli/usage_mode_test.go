package cli

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	counted "github.com/weir-relay/weir/internal/app/feature/usage"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The preview of a new mode shows the rows of all sources that no relay has counted. A preview without
// any usage confirms none.
func TestModePreviewShowsUncountedRows(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('calls', 'sum', 'test'), ('idle', 'sum', 'test');
		CREATE TABLE calls (tenant_key text, value int, at timestamptz);
		INSERT INTO calls VALUES ('before', 1, now())`)
	c.run("usage", "attach", "public.calls", "--apply").wants(exitOK)
	var empty, m counted.MeterModes
	c.run("usage", "mode", "live", "--json").json(&empty)

	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) SELECT 't', 'calls' FROM generate_series(1, 43);
		INSERT INTO calls SELECT 't', 1, now() FROM generate_series(1, 7)`)
	c.run("usage", "mode", "live", "--json").json(&m)
	if len(m.Meters) != 2 || m.Meters[0].UncountedRows != 50 || m.Meters[1].UncountedRows != 0 {
		t.Errorf("got %+v", m.Meters)
	}
	if m.Token == empty.Token {
		t.Error("the preview without usage confirms 50 rows")
	}

	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'calls')`) // producers go on
	c.run("usage", "mode", "live", "--yes", "--token", m.Token).wants(exitOK)
	c.run("operations").wants(exitOK, "usage mode", "all meters to live")
	c.yes("usage", "mode", "test", "idle", "--actor", "ann", "--reason", "a trial").wants(exitOK)
	c.run("operations", "--actor", "ann").wants(exitOK, "idle to test", "a trial")
}

// weir doctor notices a live key for test meters before any relay runs with it.
func TestDoctorBeforeGoingLive(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls"}}})
	configure(t, c, "usage: {meters: {calls: {}}}\n")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('calls', 'sum', 'test')`)
	c.env = override(c.env, []string{"WEIR_STRIPE_KEY=sk_live_weir", "WEIR_HOME=production"})
	c.run("doctor").wants(exitFindings, "weir usage mode live")
	c.yes("usage", "mode", "live").wants(exitOK)
	c.run("doctor").wants(exitOK)
}
