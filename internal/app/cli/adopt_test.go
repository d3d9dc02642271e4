package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/feature/status"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/relay"
)

// What a copy is, and what to do about it, is said by the commands that people run; package relay makes the copies.
func TestAdopt(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	check := func(lvl doctor.Level, text string, code int) {
		t.Helper()
		expect(t, diagnose(c, code, "--offline"), "home", lvl, text)
	}
	check(doctor.OK, "the one that weir knows", exitOK)
	c.run("adopt").wants(exitOK, "nothing to adopt")

	db.Exec(t, `UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', '1'), seen_at = clock_timestamp()`)
	check(doctor.Fail, "a copy of another database on the same server", exitFindings)
	var found Home
	c.run("adopt", "--json").wants(exitOK).json(&found)
	if found.Sends || found.Kind != "template" || found.Known == found.History {
		t.Errorf("found %+v", found)
	}
	c.run("adopt").wants(exitOK, "Relays send nothing from here", "weir adopt "+found.History+" --reason")
	c.run("adopt", found.History).wants(exitUsage, "--reason")
	c.run("adopt", found.Known, "--reason", "a mistake").wants(exitUsage, "isn't the id (HISTORY) of this copy")
	check(doctor.Fail, "a copy", exitFindings)

	c.run("adopt", found.History, "--reason", "the original is gone").wants(exitOK, "adopted this database", "weir recover")
	check(doctor.OK, "the one that weir knows", exitOK)
}

// A clone that is alive beside its original differs from it in nothing; what the provider has told a relay is passed on.
func TestLivingCopyIsNamed(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('a:1', 'dev', now(), '{"stripe": {"sent_elsewhere": 3}}')`)
	found := diagnose(c, exitFindings, "--offline")
	expect(t, found, "copy", doctor.Fail, "3 items of lane stripe before relay a:1 sent them")
	if code := found["copy"].Code; code != "copy.identities" {
		t.Errorf("got the code %s, want copy.identities", code)
	}
	var said strings.Builder
	status.PrintRelay(kit.Text{Writer: &said}, &admin.RelayReport{Lanes: []relay.LaneStatus{{Name: "stripe", Elsewhere: 3}}})
	if want := "ANOTHER DATABASE SENDS THE SAME IDENTITIES: the provider already had 3 items of lane stripe"; !strings.Contains(said.String(), want) {
		t.Errorf("want %q in\n%s", want, said.String())
	}
}

// A relay that leaves a lane to another one, since its settings lead elsewhere, is named with that one.
func TestRelayThatStandsAsideIsNamed(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	why := "relay a:1 sends this lane's items to another destination, so b:1 sends none of them"
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('b:1', 'dev', now(), jsonb_build_object('stripe', jsonb_build_object('aside', $1::text)))`, why)
	expect(t, diagnose(c, exitFindings, "--offline"), "lanes", doctor.Fail, why)
	c.run("status").wants(exitOK, "sends nothing in lane `stripe`: "+why)
}
