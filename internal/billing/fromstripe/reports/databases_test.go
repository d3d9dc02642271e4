package reports

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A report reaches the databases that are up, and a poll brings it to the one that was down.
func TestReportsOfSeveralDatabases(t *testing.T) {
	a := newRig(t, sandbox.Config{})
	b := &rig{T: t, db: pgtest.Migrated(t), exporter: a.exporter}
	b.pool = pgtest.Open(t, b.db.URL(), machine.SessionParameters())
	b.store = machine.NewStore(b.pool, machine.DefaultPolicy())
	first, second := a.send("cus_gone", 1), b.send("cus_gone", 2)
	all := []reconcile.Database{{Label: "a", DB: a.pool}, {Label: "b", DB: pgtest.Open(t, "postgres://weir@127.0.0.1:1/app", nil)}}
	a.handler = HandlerOf(all, []Lane{{"stripe", a.exporter, func() string { return secret }}}, quiet)
	if err := a.sandbox.Publish(t.Context()); err == nil {
		t.Error("the webhook was taken")
	}
	pgtest.Eventually(t, time.Minute, func() bool { return a.answered.Load() == http.StatusServiceUnavailable })
	a.state(first, machine.Rejected)
	b.state(second, machine.Accepted)
	p := &Poller{DB: a.pool, Databases: []reconcile.Database{all[0], {Label: "b", DB: b.pool}}, Lane: "stripe", Exporter: a.exporter, Logger: quiet}
	if _, err := p.Poll(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	b.state(second, machine.Rejected)
}
