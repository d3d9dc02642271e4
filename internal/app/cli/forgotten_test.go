package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
)

// A slot that a relay has left behind keeps the log for ever. It is named, with the command that drops it.
func TestForgottenSlotIsNamedAndDropped(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	old := db.Name() + "_old"
	c.run("slot", "create", "--set", "replication.slot="+old).wants(exitOK, "Created slot")
	drop := "weir slot drop --set replication.slot=" + old
	c.run("slot", "status").wants(exitOK, "UNUSED SLOT", old, "relay used it earlier", drop)
	c.run("status").wants(exitOK, "UNUSED SLOT", old, drop)
	expect(t, diagnose(c, exitFindings, "--offline"), "slots", doctor.Fail, old)
	c.run("slot", "status", "--set", "replication.slot="+old).wants(exitOK, "NOBODY READS IT")
	db.Exec(t, `SELECT pg_drop_replication_slot($1)`, old)
	if r := c.run("slot", "status").wants(exitOK); strings.Contains(r.stdout, "UNUSED SLOT") {
		t.Errorf("got %s", r.stdout)
	}
}
