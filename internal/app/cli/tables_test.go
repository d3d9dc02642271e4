package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
)

// What weir knows of an application's tables shows in doctor and in the health model that status and the console render.
func TestTablesShowInAllCommands(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	db.Exec(t, `CREATE TABLE calls (tenant_key text, value int, at timestamptz)`)
	c.run("usage", "attach", "public.calls", "--no-triggers", "--apply").wants(exitOK)
	db.Exec(t, `
CREATE TABLE orders (id int PRIMARY KEY, weir_orders xid8 NOT NULL DEFAULT pg_current_xact_id());
CREATE INDEX ON orders (weir_orders);
CREATE VIEW weir.subscription_orders AS
SELECT id AS key, weir_orders AS xact, 't' AS tenant_key, 'o' || id AS subject_ref, 'test' AS mode, '1' AS mapping_version, '{}'::jsonb AS payload FROM orders;
SELECT weir.subscribe('orders');
INSERT INTO orders VALUES (1);
DELETE FROM orders`)
	var findings []doctor.Finding
	c.run("doctor", "--offline", "--json").wants(exitFindings).json(&findings)
	status := c.run("status").wants(exitOK).stdout
	for text, level := range map[string]doctor.Level{"rows of public.calls that are copied": doctor.Warn, "aren't billed (1 deleted)": doctor.Fail} {
		var got []doctor.Level
		for _, f := range findings {
			if strings.Contains(f.What, text) {
				got = append(got, f.Level)
			}
		}
		if len(got) != 1 || got[0] != level || !strings.Contains(status, text) {
			t.Errorf("%q: doctor has levels %q, want %q; status:\n%s", text, got, level, status)
		}
	}
}
