package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

func TestMigrate(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.New(t)
	c := newCLI(t, way(t, db.URL())...)
	c.run("migrate", "status").wants(exitOK, "missing")
	c.run("migrate", "down").wants(exitOK, "nothing to undo")
	c.run("migrate", "up").wants(exitOK, "Migrated the schema from version 0 ")
	c.run("migrate", "up").wants(exitOK, "The schema is up to date.")
	c.run("migrate", "status").wants(exitOK, "applied")
	stage(t, db, "a", machine.Pending)
	c.run("migrate", "down").wants(exitOK, "Would undo", "Nothing was changed. To do exactly this")
	if n := countItems(t, db); n != 1 {
		t.Errorf("the preview lost the item")
	}
	var got struct{ Undone bool }
	c.run("migrate", "down", "--token", "x").wants(exitUsage, "--token needs --yes")
	c.yes("migrate", "down", "--json").json(&got)
	if !got.Undone {
		t.Error("want undone")
	}
	for _, version := range []string{"-1", "130", "999"} {
		c.run("migrate", "down", "--to", version).wants(exitUsage, "a rollback goes back one release")
	}
	c.run("migrate", "down", "--to", "155").wants(exitOK, "nothing to undo")
	c.run("migrate", "down").wants(exitOK, "nothing to undo", "a rollback goes back one release")
	if n := countItems(t, db); n != 1 {
		t.Errorf("the rollback lost the item")
	}
	c.run("list").wants(exitFailed, "run weir migrate up")
}

func TestSlot(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("slot", "status").wants(exitOK, "doesn't exist")
	c.yes("slot", "drop").wants(exitOK, "doesn't exist")
	stage(t, db, "a", machine.Pending)
	stage(t, db, "b", machine.Accepted)
	c.run("slot", "create").wants(exitOK, "Created slot "+db.Name())
	c.run("slot", "create").wants(exitFailed, "exists already")
	c.run("slot", "status").wants(exitOK, "NOBODY READS IT", "keeps")

	// The slot's checkpoint has counted what was there.
	var s admin.Status
	c.run("status", "--json").json(&s)
	if s.Counted != "checkpoint" || s.States["stripe"][machine.Pending] != 1 || s.States["stripe"][machine.Accepted] != 1 {
		t.Errorf("got %+v", s)
	}
	stage(t, db, "c", machine.Uncertain)
	c.run("status").wants(exitOK, "no relay is streaming", "1 item waits for your decision: weir list --attention")
	c.run("status", "--count", "--json").json(&s)
	if s.Counted != "now" || s.States["stripe"][machine.Uncertain] != 1 || s.Oldest["stripe"] <= 0 || s.Attention != 1 {
		t.Errorf("got %+v", s)
	}

	c.run("slot", "drop").wants(exitOK, "Nothing was changed")
	c.yes("slot", "drop").wants(exitOK, "Dropped slot "+db.Name())
	c.run("slot", "status").wants(exitOK, "doesn't exist")
}

func TestStatusOfNothing(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	c.run("status").wants(exitOK, "No items yet.", "the relay creates it when it starts")
}

// A schema of another version is told, and a publication that somebody dropped is made anew by the command that is named.
func TestSchemaIsNotThisPrograms(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_HTTP_LISTEN=off")
	db.Exec(t, `DROP PUBLICATION weir`)
	expect(t, diagnose(c, exitFindings, "--offline"), "publication", doctor.Fail, "doesn't publish")
	c.run("migrate", "up").wants(exitOK, "Recreated the publication weir")
	expect(t, diagnose(c, exitOK, "--offline"), "publication", doctor.OK, "publishes")
	c.run("migrate", "up").wants(exitOK, "The schema is up to date.")

	db.Exec(t, `INSERT INTO weir.migrations (version_id, is_applied) VALUES (999, true)`)
	if said := c.run("migrate", "up").wants(exitOK, "newer than this program", "migration 999"); strings.Contains(said.stdout, "up to date") {
		t.Errorf("got %s", said.stdout)
	}
	c.run("migrate", "status").wants(exitOK, "of a newer weir")
	expect(t, diagnose(c, exitOK, "--offline"), "schema", doctor.Warn, "newer than this program")

	db.Exec(t, `DELETE FROM weir.migrations WHERE version_id IN (999, $1)`, migrations.Latest())
	expect(t, diagnose(c, exitFindings, "--offline"), "upgrade", doctor.Fail, "older than this program")
	c.run("run").wants(exitFailed, "older than this program", "run weir migrate up first")
}
