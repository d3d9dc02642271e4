package cli

import (
	"context"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// The manual's steps for pg_upgrade are needed from Postgres 17 on, and lose no item.
func TestStepsForPgUpgrade(t *testing.T) {
	installed := pgtest.Majors(t, 17)
	from, to := installed[0], installed[len(installed)-1]
	if to.Major < from.Major {
		from, to = to, from
	}
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old := pgtest.Cluster(t, postgres.Options{Binaries: from, NoFsync: true})
	must(migrations.Up(ctx, old.URL("postgres")))
	c := newCLI(t, "WEIR_DATABASE_URL="+old.URL("postgres"))
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	c.run("slot", "create").wants(exitOK)
	c.run("run", "--once").wants(exitOK)
	c.stdin = `{"tenant_key":"t","subject_ref":"a","mode":"test","mapping_version":"1","payload":` +
		`{"customer":"cus_1","meter":"tokens","value":"5","timestamp":"` + time.Now().UTC().Format(time.RFC3339) + `"}}`
	c.run("enqueue").wants(exitOK)

	must(old.ShutDown())
	if upgraded, err := old.Upgrade(ctx, to); err == nil {
		t.Fatal("pg_upgrade takes a slot with unread WAL: remove the step from docs/upgrading.md", upgraded.Stop())
	} else {
		t.Log(err)
	}
	must(old.Restart(ctx))
	c.yes("slot", "drop").wants(exitOK, "Dropped slot")
	must(old.ShutDown())
	upgraded, err := old.Upgrade(ctx, to)
	must(err)
	t.Cleanup(func() { upgraded.Stop() }) //nolint:errcheck // it is thrown away

	c.env = override(c.env, []string{"WEIR_DATABASE_URL=" + upgraded.URL("postgres")})
	running, stop := context.WithCancel(ctx)
	done := make(chan *result, 1)
	go func() { done <- c.runContext(running, "run") }()
	defer func() { stop(); (<-done).wants(exitOK) }()
	pgtest.Eventually(t, time.Minute, func() bool { return billed(stripe)["cus_1"] == "5" })
	var hasGap bool
	must(pgtest.Open(t, upgraded.URL("postgres"), nil).QueryRow(ctx, `SELECT gaps <> '{}' FROM weir.home`).Scan(&hasGap))
	if hasGap {
		t.Error("weir takes the upgrade for a loss of commits")
	}
}
