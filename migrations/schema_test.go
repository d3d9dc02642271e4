package migrations_test

import (
	"bytes"
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// schema.json has the tables of a new installation.
func TestSchemaIsWhatTheMigrationsMake(t *testing.T) {
	db := pgtest.Migrated(t)
	made, err := migrations.Parts(t.Context(), pgtest.Open(t, db.URL(), nil))
	if err != nil {
		t.Fatal(err)
	}
	if one[int](t, db, `SELECT current_setting('server_version_num')::int / 10000`) > postgres.MinMajor {
		// Newer servers write the statements differently, so only the names can be compared.
		lacks, err := migrations.Lacks(t.Context(), pgtest.Open(t, db.URL(), nil))
		if err != nil || len(lacks) > 0 || *update {
			t.Errorf("schema.json has parts that the migrations don't make, or -update needs Postgres %d: %+v, %v", postgres.MinMajor, lacks, err)
		}
		return
	}
	made = slices.DeleteFunc(made, func(p migrations.Part) bool { return !p.OfTable() })
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(made); err != nil {
		t.Fatal(err)
	}
	const file = "schema.json"
	if *update {
		if err := os.WriteFile(file, text.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if was, err := os.ReadFile(file); err != nil || !bytes.Equal(was, text.Bytes()) {
		t.Errorf("the tables aren't as %s says: make schema rewrites it, %v", file, err)
	}
}

// What somebody has dropped or switched off is named. A part of a table has the statement that restores it, and Up
// restores the others.
func TestLacksAreNamedAndMended(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), nil)
	for _, harm := range []string{
		`DROP INDEX weir.deliveries_open_idx, weir.deliveries_identity_idx, weir.deliveries_attention_idx`,
		`ALTER TABLE weir.outbox DISABLE TRIGGER write_delivery`,
		`DROP TRIGGER immutable ON weir.outbox`,
		`ALTER TABLE weir.attempts DROP CONSTRAINT attempts_pkey`,
		`DROP FUNCTION weir.check_delivery CASCADE`,
		`ALTER TABLE weir.deliveries DISABLE TRIGGER check_moved`,
		`ALTER TABLE weir.outbox ENABLE TRIGGER USER`,
		`ALTER TABLE weir.deliveries REPLICA IDENTITY NOTHING`,
		`CREATE OR REPLACE FUNCTION weir.refuse_update() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'`,
		`DROP VIEW weir.items`,
		`ALTER TABLE weir.inbox SET UNLOGGED`,
		`ALTER TABLE weir.relays DROP COLUMN started_at`,
	} {
		db.Exec(t, harm)
		lacks, err := migrations.Lacks(t.Context(), pool)
		if err != nil || len(lacks) == 0 {
			t.Errorf("%s: nothing is said to be missing: %v", harm, err)
		}
		for _, p := range lacks {
			if strings.Contains(p.Name, "relays.started_at") {
				db.Exec(t, `TRUNCATE weir.relays`)
			}
			if p.OfTable() {
				db.Exec(t, p.Statement)
			}
		}
		succeeds(t, migrations.Up(t.Context(), db.URL()))
		if lacks, err := migrations.Lacks(t.Context(), pool); err != nil || len(lacks) > 0 {
			t.Errorf("%s: after mending it lacks %+v, %v", harm, lacks, err)
		}
	}
}

// All versions of Postgres write the compared text in the same way.
func TestSchemaIsWholeOnEveryMajor(t *testing.T) {
	for _, bin := range pgtest.Majors(t, postgres.MinMajor) {
		t.Run(strconv.Itoa(bin.Major), func(t *testing.T) {
			url := pgtest.Cluster(t, postgres.Options{Binaries: bin}).URL("postgres")
			if err := migrations.Up(t.Context(), url); err != nil {
				t.Fatal(err)
			}
			if lacks, err := migrations.Lacks(t.Context(), pgtest.Open(t, url, nil)); err != nil || len(lacks) > 0 {
				t.Errorf("it lacks %+v, %v", lacks, err)
			}
		})
	}
}
