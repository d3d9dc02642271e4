package guest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/attach"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/ingest"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// host is a server on which nobody else uses transaction ids.
type host struct {
	ctx     context.Context
	app     *pgxpool.Pool
	relay   *connect.Pool
	cutters []*pass.Cutter
	written int
	done    struct{ items, ids, made, emptied int64 } // by upkeep
}

// setUpSQL also makes partitions that fill within the test, since weir's own are for an hour each.
const setUpSQL = `
CREATE TABLE public.outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, ref text UNIQUE, payload jsonb);
CREATE TABLE public.requests (id text PRIMARY KEY, tenant_key text DEFAULT 'acme', meter text DEFAULT 'tokens',
                              value numeric DEFAULT 1, at timestamptz DEFAULT now());
CREATE TABLE public.teams AS SELECT 'acme' AS name;
CREATE TABLE public.events (id text PRIMARY KEY, tenant text, n int DEFAULT 1, at timestamptz DEFAULT now(),
                            ended timestamptz);
CREATE TABLE public.counters (LIKE public.events INCLUDING ALL);
CREATE TABLE public.runs (LIKE public.events INCLUDING ALL);
CREATE TABLE public.orders (id text PRIMARY KEY, weir_orders xid8 DEFAULT pg_current_xact_id());
CREATE VIEW weir.subscription_orders AS
SELECT id AS key, weir_orders AS xact, 'acme' AS tenant_key, id AS subject_ref, 'test' AS mode, '1' AS mapping_version,
       '{}'::jsonb AS payload
  FROM public.orders;
SELECT weir.subscribe('orders');
INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test');
INSERT INTO weir.holds (tenant_key, exporter, actor, reason) VALUES ('held', '', 'somebody', 'a dispute');
DO $$
DECLARE
    lo bigint := pg_current_xact_id()::text;
BEGIN
    FOR n IN 1..20 LOOP
        EXECUTE format('CREATE TABLE weir.usage_%s PARTITION OF weir.usage FOR VALUES FROM (%L) TO (%L)', n, lo, lo + 50);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES ('usage_' || n, lo::text::xid8, (lo + 50)::text::xid8);
        lo := lo + 50;
    END LOOP;
END
$$`

func newHost(t *testing.T) *host {
	ctx := t.Context()
	url := pgtest.Cluster(t, postgres.Options{NoFsync: true, Settings: map[string]string{"autovacuum": "off"}}).URL("postgres")
	must(t, migrations.Up(ctx, url))
	conn, err := pgx.Connect(ctx, url)
	must(t, err)
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, setUpSQL)
	must(t, err)
	plan, err := attach.With(ctx, conn, "public.requests", attach.Options{})
	must(t, err)
	must(t, attach.Apply(ctx, conn, plan, func(string) {}))

	config, err := pgxpool.ParseConfig(url)
	must(t, err)
	config.MaxConns = producers
	h := &host{ctx: ctx, relay: relaytest.Open(t, url)}
	h.app, err = pgxpool.NewWithConfig(ctx, config)
	must(t, err)
	t.Cleanup(h.app.Close)
	const tenant = "coalesce(tenant, (TABLE public.teams))"
	_, err = follow.Settings{
		Meters: map[string]count.Meter{"tokens": {Aggregate: "sum"}, "hours": {Aggregate: "time_weighted"}},
		Tables: map[string]follow.Table{
			"events":   {Tenant: tenant, At: "at", Meters: map[string]follow.Meter{"tokens": {Value: "10 / n"}}},
			"counters": {Tenant: tenant, Rows: "counters", Meters: map[string]follow.Meter{"tokens": {Value: "n"}}},
			"runs":     {Tenant: tenant, At: "at", Until: "ended", Meters: map[string]follow.Meter{"hours": {Value: "n"}}},
		},
	}.Apply(ctx, h.relay, false, migrations.DefaultLockTimeout)
	must(t, err)
	h.cutters = []*pass.Cutter{{DB: h.relay, Source: "requests"}, {DB: h.relay}}
	return h
}

// nextXID uses a transaction id, and returns it.
func (h *host) nextXID(t *testing.T) (xid int) {
	must(t, h.relay.QueryRow(h.ctx, `SELECT pg_current_xact_id()::text::bigint`).Scan(&xid))
	return xid
}

// upkeep does a relay's background work once, and keeps nothing that may be removed.
func (h *host) upkeep() error {
	return errors.Join((&follow.Upkeep{DB: h.relay}).Run(h.ctx), h.count(), h.removeItems(), h.forget(), h.rotate())
}

func (h *host) count() error {
	for _, c := range h.cutters {
		if _, err := c.Cut(h.ctx); err != nil {
			return err
		}
	}
	return nil
}

func (h *host) removeItems() error {
	for _, send := range []string{
		`UPDATE weir.deliveries
		    SET state = 'leased', from_state = state, lease_owner = 'relay', lease_expires_at = now(), lease_token = 1
		  WHERE state = 'pending'`,
		`UPDATE weir.deliveries
		    SET state = 'accepted', from_state = state, lease_owner = NULL, lease_expires_at = NULL, accepted_at = now()
		  WHERE state = 'leased'`,
	} {
		if _, err := h.relay.Exec(h.ctx, send); err != nil {
			return err
		}
	}
	n, err := purge.Store{DB: h.relay}.RemoveAll(h.ctx, purge.Retention{Accepted: true}, 10_000)
	h.done.items += n
	return err
}

// forget removes an old id each time.
func (h *host) forget() error {
	_, err := h.relay.Exec(h.ctx, `INSERT INTO weir.usage_events VALUES ('', 'old', 0, now() - interval '2 days')`)
	if err != nil {
		return err
	}
	n, err := ingest.Forget(h.ctx, h.relay, 24*time.Hour)
	h.done.ids += n
	return err
}

// rotate makes partitions and removes some. Either gives way if a producer has its lock.
func (h *host) rotate() error {
	for sql, done := range map[string]*int64{
		`SELECT weir.extend_usage()`:               &h.done.made,
		`SELECT coalesce(weir.trim_usage('0'), 0)`: &h.done.emptied,
	} {
		var n int64
		err := h.relay.QueryRow(h.ctx, sql).Scan(&n)
		if pg, ok := errors.AsType[*pgconn.PgError](err); err != nil && (!ok || pg.Code != "55P03") {
			return err
		}
		*done += n
	}
	return nil
}
