package bench

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
)

// pair is the guide's set-up: two relays in the guide's roles, with the settings that weir init writes for a table.
type pair struct {
	*rig
	pooled      bool // the relays' pools connect to a PgBouncer
	outboxTable bool // the relays also empty public.outbox

	stripe   *measure.Provider
	database *url.URL      // as the owner
	traffic  *trafficMeter // leads to the database
	relays   []*process.Relay
	pooler   *postgres.Pooler // runs while the relays do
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

// install creates the application, and sets weir up for it. Call close even if it fails.
func (p *pair) install(ctx context.Context) (err error) {
	if p.stripe, err = measure.Serve(0); err != nil {
		return err
	}
	if p.database, err = url.Parse(p.URL); err != nil {
		return err
	}
	if p.traffic, err = meterTraffic(p.database.Host); err != nil {
		return err
	}
	if err := stage.Execute(ctx, p.URL, pairApplicationSQL); err != nil {
		return err
	}
	settings := fmt.Appendf(nil, "home: production\ndatabase: {url: %q}\nlanes: {stripe: {stripe: {key: %s, url: %q}}}\n",
		p.URL, measure.SecretKey, "http://"+p.stripe.Address)
	if err := os.WriteFile(p.Path("weir.yaml"), settings, 0o600); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"init", "--table", "calls", "--meter", "tokens", "--old-job", "no", "--apply"},
		{"migrate", "roles"},
	} {
		if _, err := p.Weir(ctx, args...); err != nil {
			return err
		}
	}
	if p.outboxTable {
		if err := p.subscribe(ctx); err != nil {
			return err
		}
	}
	password, _ := p.database.User.Password()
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
	if err := os.WriteFile(p.Path("weir.yaml"), append(settings, pairOutboxSettings...), 0o600); err != nil {
		return err
	}
	return p.ConfirmSettings(ctx)
}

// restart starts both relays anew. They reach the database at host.
func (p *pair) restart(ctx context.Context, host string, streams bool, settings ...string) error {
	if err := p.stop(); err != nil {
		return err
	}
	poolHost := host
	if p.pooled {
		if err := p.startPooler(ctx, host); err != nil {
			return err
		}
		poolHost = p.pooler.Address()
	}
	for range 2 {
		listen, err := process.FreeAddress()
		if err != nil {
			return err
		}
		args := []string{"--set", "http.listen=" + listen, "--set", fmt.Sprint("replication.enabled=", streams)}
		for _, setting := range settings {
			args = append(args, "--set", setting)
		}
		started, err := process.Start(process.Options{
			Program: p.Options.Program,
			Config:  p.Path("weir.yaml"),
			Home:    p.Dir,
			Listen:  listen,
			Log:     p.Options.Log,
			Args:    args,
			Env: []string{
				"WEIR_DATABASE_URL=" + p.urlOf("weir_relay", poolHost),
				"WEIR_DATABASE_REPLICATION_URL=" + p.urlOf("weir_stream", host),
			},
		})
		if err != nil {
			return err
		}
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

func (p *pair) startPooler(ctx context.Context, server string) (err error) {
	password, _ := p.database.User.Password()
	p.pooler, err = postgres.StartPooler(ctx, postgres.PoolerOptions{
		Server: server,
		Mode:   "transaction",
		Users:  map[string]string{"weir_relay": password},
	})
	return err
}

func (p *pair) urlOf(role, host string) string {
	address := *p.database
	password, _ := address.User.Password()
	address.User = url.UserPassword(role, password)
	address.Host = host
	return address.String()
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

func (p *pair) stop() (err error) {
	for _, r := range p.relays {
		err = errors.Join(err, r.Stop())
	}
	p.relays = nil
	if p.pooler != nil {
		err = errors.Join(err, p.pooler.Stop())
		p.pooler = nil
	}
	return err
}

func (p *pair) close() error {
	err := p.stop()
	if p.traffic != nil {
		p.traffic.Close()
	}
	if p.stripe != nil {
		p.stripe.Close()
	}
	return errors.Join(err, p.rig.Close())
}
