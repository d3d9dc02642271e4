package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// weir doctor warns of a busy lane that never levels off, and its cure leaves nothing of the messages.
func TestBusyLaneLevelsOff(t *testing.T) {
	pgtest.Long(t)
	c, db, edit := withTables(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		SELECT 't', n, 'events', 'test', '1', '{}' FROM generate_series(1, 3000) n`, `
replication: {enabled: false}
lanes: {stripe: {type: "null"}, events: {type: "null", keep: 7d}}`)
	finding := func(texts ...string) {
		t.Helper()
		out := c.run("doctor", "--offline").stdout
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("weir doctor doesn't say %q:\n%s", text, out)
			}
		}
	}
	finding("keep: removes nothing", "never levels off", "lanes.events.keep to a time")
	edit("keep: 7d", "remove: accepted, keep: 7d")
	finding("forget_identities to true")
	edit("keep: 7d", "keep: 10m")
	finding("after 10m\n")

	c.run("run", "--once").wants(exitOK)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.outbox SET inserted_at = inserted_at - interval '11 minutes' WHERE id < 3000;
		UPDATE weir.deliveries SET accepted_at = accepted_at - interval '11 minutes' WHERE id < 3000`)
	c.run("run", "--once").wants(exitOK)
	finds(t, db, `SELECT concat_ws(' ', (SELECT count(*) FROM weir.outbox), (SELECT count(*) FROM weir.removed_items))`, "1 0")

	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) SELECT 't', 'm' FROM generate_series(1, 15000)`)
	edit("", "usage: {meters: {m: {}}}")
	finding("the raw usage of the last")
}
