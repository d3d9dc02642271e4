package relay

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// makeCopies makes all copies at one moment of the life of the original, which runs on bin.
func makeCopies(t *testing.T, original *postgres.Cluster, bin postgres.Binaries, installed []postgres.Binaries) []copied {
	t.Helper()
	keep := func(c *postgres.Cluster, err error) *postgres.Cluster {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Stop() })
		return c
	}
	ctx := t.Context()
	var copies []copied

	// They hear nothing of what comes.
	for what, young := range map[string]bool{"promotion, and a relay at once": true, "promotion, and a relay a day later": false} {
		standby := keep(original.Standby(ctx, nil))
		if err := standby.Promote(ctx); err != nil {
			t.Fatal(err)
		}
		copies = append(copies, copied{what: what, url: standby.URL("app"), kind: home.Failover, young: young})
	}

	backup := keep(original.Restore(ctx, nil))
	copies = append(copies, copied{what: "base backup", url: backup.URL("app"), kind: home.Rewound})
	for what, settings := range map[string]map[string]string{
		"restore to its first consistent point": {"recovery_target": "immediate"},
		"restore to a named point":              {"recovery_target_name": "before"},
	} {
		copies = append(copies, copied{what: what, url: keep(original.Restore(ctx, settings)).URL("app"), kind: home.Restore})
	}

	// Nobody may be in the original then, and a pooler keeps the connections of those who have left.
	execute(t, original.URL("postgres"), `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'app'`)
	execute(t, original.URL("postgres"), `CREATE DATABASE template_copy TEMPLATE app`)
	copies = append(copies, copied{what: "template", url: original.URL("template_copy"), kind: home.Template})

	other := keep(postgres.Start(ctx, postgres.Options{Binaries: bin, NoFsync: true}))
	for _, to := range []struct {
		what   string
		server *postgres.Cluster
		kind   home.Kind
	}{{"dump beside the original", original, home.Template}, {"dump into another server", other, home.Dump}} {
		c := copied{what: to.what, url: to.server.URL("dumped"), kind: to.kind}
		execute(t, to.server.URL("postgres"), `CREATE DATABASE dumped`)
		c.lacks = pgtest.Dump(t, bin, original, to.server, "dumped")
		copies = append(copies, c)
	}

	for i, tables := range []string{"outbox, weir.deliveries, weir.home", "outbox, weir.deliveries", "outbox"} {
		database := fmt.Sprint("subscribed", i)
		c := copied{what: "subscription to " + strings.ReplaceAll(tables, "weir.", ""), url: other.URL(database), kind: home.Dump, half: tables == "outbox"}
		execute(t, other.URL("postgres"), `CREATE DATABASE `+database)
		if !strings.Contains(tables, "home") || pgtest.Dump(t, bin, original, other, database, "--schema-only") != "" {
			if err := migrations.Up(ctx, c.url); err != nil {
				t.Fatal(err)
			}
		}
		if strings.Contains(tables, "home") {
			execute(t, c.url, `DELETE FROM weir.home`) // as where the schema alone was dumped
		}
		subscribe(t, original.URL("app"), c.url, database, "weir."+tables)
		copies = append(copies, c)
	}

	// Two servers that were set up by the same steps count everything alike. pg_upgrade, too, leaves all numbers as they
	// were.
	for _, by := range []string{"dump", "subscription"} {
		twin := keep(postgres.Start(ctx, postgres.Options{Binaries: bin, NoFsync: true}))
		c := copied{what: by + " into a twin", url: twin.URL("app"), kind: home.Dump}
		execute(t, twin.URL("postgres"), `CREATE DATABASE app`)
		if err := migrations.Up(ctx, c.url); err != nil {
			t.Fatal(err)
		}
		execute(t, c.url, `TRUNCATE weir.outbox, weir.deliveries, weir.home`)
		if by == "dump" {
			c.lacks = pgtest.Dump(t, bin, original, twin, "app", "--data-only", "--disable-triggers", "-t", "weir.outbox", "-t", "weir.deliveries", "-t", "weir.home")
		} else {
			subscribe(t, original.URL("app"), c.url, "twin", "weir.outbox, weir.deliveries, weir.home")
		}
		copies = append(copies, c)
	}

	subscriber := copied{what: "pg_createsubscriber", kind: home.Dump}
	if !bin.Has("pg_createsubscriber") {
		subscriber.lacks = "pg_createsubscriber, which came with Postgres 17"
	} else {
		standby := keep(original.Standby(ctx, nil))
		if err := standby.Subscribe(ctx, original, "app"); err != nil {
			t.Fatal(err)
		}
		subscriber.url = standby.URL("app")
		execute(t, subscriber.url, `DROP SUBSCRIPTION app`)
		execute(t, original.URL("app"), `DROP PUBLICATION app`) // of all tables: it would forbid the updates that age a copy
	}
	copies = append(copies, subscriber)

	if err := original.ShutDown(); err != nil {
		t.Fatal(err)
	}
	volume := keep(original.Clone(ctx, nil))
	copies = append(copies, copied{what: "volume", url: volume.URL("app"), kind: home.Rewound})
	drill := keep(original.Clone(ctx, nil))
	copies = append(copies, copied{what: "volume at another address", url: drill.URL("app"), kind: home.Elsewhere})
	twin := keep(original.Clone(ctx, nil))
	copies = append(copies, copied{what: "volume, and a relay at once", url: twin.URL("app"), kind: home.Same, young: true})

	dropSlotForUpgrade(t, original)
	for _, to := range installed {
		if to.Major < bin.Major {
			continue
		}
		upgrade := copied{what: fmt.Sprint("pg_upgrade to ", to.Major), kind: home.Upgrade}
		if !bin.Has("pg_upgrade") || !to.Has("pg_upgrade") {
			upgrade.lacks = "pg_upgrade beside one of the two servers"
		} else {
			upgrade.url = keep(original.Upgrade(ctx, to)).URL("app")
		}
		copies = append(copies, upgrade)
	}
	if err := original.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	return copies
}

// dropSlotForUpgrade drops the relay's slot on a server that is shut down, and shuts it down again. The manual asks for
// this step: from Postgres 17 on, pg_upgrade refuses a slot that has unread WAL.
func dropSlotForUpgrade(t *testing.T, server *postgres.Cluster) {
	t.Helper()
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	execute(t, server.URL("app"), `SELECT pg_drop_replication_slot($1)`, "weir_"+slotName(t))
	if err := server.ShutDown(); err != nil {
		t.Fatal(err)
	}
}

// subscribe copies tables by a subscription, which ends when they are there, as in a cutover.
func subscribe(t *testing.T, from, to, name, tables string) {
	t.Helper()
	execute(t, from, `CREATE PUBLICATION `+name+` FOR TABLE `+tables)
	libpq := strings.Replace(from, "&require_auth=scram-sha-256", "", 1) // it knows that since 16
	execute(t, to, `CREATE SUBSCRIPTION `+name+` CONNECTION '`+libpq+`' PUBLICATION `+name)
	pool, err := pgxpool.New(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	pgtest.Eventually(t, patience, func() (err error) {
		var missing int
		err = pool.QueryRow(t.Context(), `SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'`).Scan(&missing)
		if err == nil && missing > 0 {
			err = fmt.Errorf("%d tables are not there yet", missing)
		}
		return err
	})
	execute(t, to, `DROP SUBSCRIPTION `+name)
	execute(t, from, `DROP PUBLICATION `+name)
}
