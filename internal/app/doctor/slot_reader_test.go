package doctor

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/replication"
)

// A slot that some other program reads isn't in order.
func TestDoctorFindsAnotherReaderOfTheSlot(t *testing.T) {
	db := pgtest.Migrated(t)
	d := &Doctor{db: pgtest.Open(t, db.URL(), nil), Config: &config.Config{}}
	d.Config.Replication.Slot = db.Name()
	db.Exec(t, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, db.Name())
	reader, err := connect.Direct(t.Context(), db.URL(), nil, func(c *pgx.ConnConfig) {
		c.RuntimeParams["replication"] = "database"
		c.RuntimeParams["application_name"] = "forgotten"
	})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close(context.WithoutCancel(t.Context())) //nolint:errcheck // it only read
	options := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names 'weir'"}}
	if err := pglogrepl.StartReplication(t.Context(), reader.PgConn(), db.Name(), 0, options); err != nil {
		t.Fatal(err)
	}
	slot, err := replication.Inspect(t.Context(), d.db, db.Name())
	if err != nil {
		t.Fatal(err)
	}
	d.slot(t.Context(), slot)
	if f := d.findings[0]; f.Level != Fail || !strings.Contains(f.What, "belong to a relay") ||
		!strings.Contains(f.What, "forgotten") {
		t.Errorf("got %+v", f)
	}
}

func TestDoctorNamesTheAbsentStandby(t *testing.T) {
	pgtest.LongCore(t)
	for _, bin := range pgtest.Majors(t, 17) {
		server := pgtest.Cluster(t, postgres.Options{Binaries: bin})
		pool := pgtest.Open(t, server.URL("postgres"), nil)
		look := func() []Finding {
			d := &Doctor{db: pool}
			d.absentStandbys(t.Context(), replication.SlotInfo{Exists: true, Failover: true})
			return d.findings
		}
		if _, err := pool.Exec(t.Context(), `SELECT pg_create_physical_replication_slot('standby_2', true)`); err != nil {
			t.Fatal(err)
		}
		if found := look(); len(found) > 0 {
			t.Errorf("without the setting: %+v", found)
		}
		if err := server.Set(t.Context(), "synchronized_standby_slots", "standby_2"); err != nil {
			t.Fatal(err)
		}
		pgtest.Eventually(t, time.Minute, func() bool {
			found := look()
			return len(found) == 1 && found[0].Level == Warn && found[0].Code == "setup.standby" &&
				strings.Contains(found[0].What, " standby_2")
		})
	}
}
