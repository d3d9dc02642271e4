package bench

import (
	"context"
	"fmt"
	"os"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/internal/trial/script"
)

// pair is the guide's set-up: two relays in the guide's roles, with the settings that weir init writes for a table.
type pair struct {
	*rig
	pooled      bool // the relays' pools connect to a PgBouncer
	outboxTable bool // the relays also empty public.outbox

	stripe  *measure.Provider
	traffic *proxy.Proxy // leads to the database
	relays  []*process.Relay
	running script.Cleanup // stops the relays and their pooler
}

const pairApplicationSQL = `
CREATE TABLE public.accounts (id bigint PRIMARY KEY, name text, stripe_customer_id text);
CREATE TABLE public.calls (
    id bigserial PRIMARY KEY, account_id bigint NOT NULL REFERENCES public.accounts, tokens integer NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE public.visits (at timestamptz DEFAULT now());
CREATE TABLE public.outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tenant text NOT NULL, kind text NOT NULL, payload jsonb NOT NULL);
INSERT INTO public.accounts SELECT n, 'Account ' || n, 'cus_' || n FROM generate_series(1, 1000) n`

const pairOutboxSettings = `
subscriptions:
  outbox:
    table: public.outbox
    order_by: id
    order_key: tenant
    after_move: delete
    items:
      stripe: {subject_kind: kind, mode: test}
`

func (p *pair) host() string { return fmt.Sprint("127.0.0.1:", p.Cluster.Port()) }

// install creates the application, and sets weir up for it.
func (p *pair) install(ctx context.Context) (err error) {
	p.stripe = measure.Serve(0)
	p.DeferFunc(p.stripe.Close)
	if p.traffic, err = proxy.New(p.host()); err != nil {
		return err
	}
	p.DeferFunc(p.traffic.Close)
	if err := stage.Execute(ctx, p.URL, pairApplicationSQL); err != nil {
		return err
	}
	if err := p.writeGuideSettings(p.URL, fmt.Sprintf("key: %s, url: %q", measure.SecretKey, "http://"+p.stripe.Address), ""); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"init", "--table", "calls", "--meter", "tokens", "--old-job", "no", "--apply"},
		{"migrate", "roles"},
	} {
		if _, err := p.Weir().Run(ctx, args...); err != nil {
			return err
		}
	}
	if p.outboxTable {
		if err := p.subscribe(ctx); err != nil {
			return err
		}
	}
	password := p.Cluster.Files().Password
	return stage.Execute(ctx, p.URL,
		fmt.Sprintf("ALTER ROLE weir_relay LOGIN PASSWORD '%s'", password),
		fmt.Sprintf("CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD '%s'", password))
}

// subscribe adds the outbox table to the settings, and confirms the preview.
func (p *pair) subscribe(ctx context.Context) error {
	settings, err := os.ReadFile(p.Path("weir.yaml"))
	if err != nil {
		return err
	}
	if err := p.WriteSettings(string(settings) + pairOutboxSettings); err != nil {
		return err
	}
	return p.Weir().Migrate(ctx)
}

// restart starts both relays anew. They reach the database at host.
func (p *pair) restart(ctx context.Context, host string, streams bool, settings ...string) error {
	if err := p.running.Close(); err != nil {
		return err
	}
	poolHost := host
	if p.pooled {
		users := map[string]string{"weir_relay": p.Cluster.Files().Password}
		pooler, err := postgres.StartPooler(ctx, postgres.PoolerOptions{Server: host, Mode: "transaction", Users: users})
		if err != nil {
			return err
		}
		p.running.Defer(pooler.Stop)
		poolHost = pooler.Address()
	}
	o := p.Weir()
	o.Env = []string{
		"WEIR_DATABASE_URL=" + p.urlOf("weir_relay", poolHost),
		"WEIR_DATABASE_REPLICATION_URL=" + p.urlOf("weir_stream", host),
	}
	for _, setting := range append(settings, fmt.Sprint("replication.enabled=", streams)) {
		o.Args = append(o.Args, "--set", setting)
	}
	p.relays = nil
	for range 2 {
		started, err := process.StartListening(o)
		if err != nil {
			return err
		}
		p.running.Defer(started.Stop)
		p.relays = append(p.relays, started)
		err = started.Await(ctx, func() (bool, error) {
			up, _ := started.Metric(ctx, "weir_database_up", "") // it may not listen yet
			return up == 1, nil
		})
		if err == nil && streams {
			err = p.relays[0].AwaitStreaming(ctx)
		}
		if err != nil {
			return fmt.Errorf("start a relay: %w", err)
		}
	}
	return nil
}

// cost returns the CPU time of both relays, and the memory of the larger one.
func (p *pair) cost() (sum process.Cost, _ error) {
	for _, r := range p.relays {
		one, err := r.Cost()
		if err != nil {
			return sum, err
		}
		sum.CPU += one.CPU
		sum.MaxRSS = max(sum.MaxRSS, one.MaxRSS)
	}
	return sum, nil
}
