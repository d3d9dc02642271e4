package doctor

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A person's role is never judged as a relay's, and a relay's role always is, whatever it has lost.
func TestWhoseRoleIsJudged(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	url := pgtest.Installed(t, nil).URL("postgres")
	granted, err := os.ReadFile("../../../migrations/grants.txt")
	if err != nil {
		t.Fatal(err)
	}
	const create = `CREATE ROLE weir_relay; CREATE ROLE weir_producer; CREATE ROLE weir_consumer; CREATE ROLE weir_reader;
CREATE ROLE weir_operator; CREATE ROLE stripped; GRANT USAGE ON SCHEMA weir TO stripped;
GRANT SELECT ON ALL TABLES IN SCHEMA weir TO stripped;`
	session := map[string]string{"application_name": "test"}
	if _, err := pgtest.Open(t, url, session).Exec(t.Context(), "DO $$ BEGIN "+create+string(granted)+" END $$"); err != nil {
		t.Fatal(err)
	}
	for role, person := range map[string]bool{
		"weir_operator": true, "weir_reader": true, "weir_relay": false, "weir_producer": false, "stripped": false,
	} {
		want := roles{own: role, person: person, relay: role}
		if person {
			want.relay = "weir_relay"
		}
		d := &Doctor{Config: &config.Config{}, db: pgtest.Open(t, url, map[string]string{"application_name": "test", "role": role})}
		if d.identify(t.Context()); d.roles != want {
			t.Errorf("got %+v, want %+v: %v", d.roles, want, d.findings)
		}
	}

	if _, err := pgtest.Open(t, url, session).Exec(t.Context(), `REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM weir_relay`); err != nil {
		t.Fatal(err)
	}
	d := &Doctor{Config: &config.Config{}, db: pgtest.Open(t, url, map[string]string{"application_name": "test", "role": "weir_operator"})}
	if d.identify(t.Context()); d.roles.relay != "weir_relay" {
		t.Errorf("after the relays have lost all tables: got %+v: %v", d.roles, d.findings)
	}
	d.producers(t.Context())
	for _, f := range d.findings {
		if strings.Contains(f.Fix, "FROM weir_relay") {
			t.Errorf("advises to revoke even more: %+v", f)
		}
	}

	admin := pgtest.Open(t, url, session)
	for _, step := range []struct{ sql, fix string }{
		{sql: `ALTER ROLE weir_relay NOLOGIN`, fix: "LOGIN"},
		{sql: `ALTER ROLE weir_relay LOGIN VALID UNTIL '2020-01-01'`, fix: "VALID UNTIL"},
		{sql: `CREATE ROLE member LOGIN IN ROLE weir_relay`},
	} {
		if _, err := admin.Exec(t.Context(), step.sql); err != nil {
			t.Fatal(err)
		}
		d.findings = nil
		d.relayLogin(t.Context())
		var fix string
		for _, f := range d.findings {
			fix += f.Fix
		}
		if (len(d.findings) == 0) != (step.fix == "") || !strings.Contains(fix, step.fix) {
			t.Errorf("after %s: got %+v", step.sql, d.findings)
		}
	}
}

func TestOutageBringsNoWarningOnAnUnsetStreamURL(t *testing.T) {
	warning := Finding{Check: "config", What: "database.replication_url: uses the role ada"}
	d := &Doctor{Config: &config.Config{}, Among: true, findings: []Finding{warning}}
	if got := d.Examine(t.Context(), io.EOF); len(got) != 1 || got[0].Check != "database" {
		t.Errorf("got %+v", got)
	}
}
