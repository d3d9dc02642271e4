package year

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

const schemaSQL = `
CREATE TABLE public.tenants (tenant_key text PRIMARY KEY, exporter text, customer text, paying boolean, meters text[]);
CREATE VIEW public.payers AS SELECT tenant_key, customer, paying, meters FROM public.tenants;
CREATE TABLE public.api_keys (id serial PRIMARY KEY);
INSERT INTO public.api_keys DEFAULT VALUES;
CREATE TABLE public.requests (
    id         bigserial PRIMARY KEY,
    tenant     text NOT NULL,
    api_key    integer REFERENCES public.api_keys ON DELETE SET NULL,
    tokens     integer NOT NULL,
    created_at timestamptz NOT NULL
);
CREATE TABLE public.tasks (id bigserial PRIMARY KEY, tenant text NOT NULL, tokens integer NOT NULL, created_at timestamptz NOT NULL);
CREATE TABLE public.parcels (id bigserial PRIMARY KEY, tenant text NOT NULL, tokens integer NOT NULL, created_at timestamptz NOT NULL);
CREATE TABLE public.history AS -- ordinary rows, from which weir init takes its limits
SELECT 'a00' AS tenant, value, now() AS created_at FROM generate_series(1, 99) value;
GRANT SELECT ON public.payers TO ` + stage.RelayRole + `, ` + stage.OperatorRole

// install creates the application's tables, in which every tenant is free, and sets weir up for a provider.
func (w *world) install(ctx context.Context, url string) error {
	if err := w.exec(ctx, schemaSQL); err != nil {
		return err
	}
	for _, a := range w.accounts {
		insert := `INSERT INTO ` + w.payers() + ` (tenant_key, exporter) SELECT unnest($1::text[]), $2`
		if err := w.exec(ctx, insert, a.tenants, w.lane()); err != nil {
			return err
		}
	}
	if err := w.configure(ctx, url); err != nil {
		return err
	}
	if w.hasPlainLane() {
		if err := w.addPlainLane(ctx); err != nil {
			return err
		}
	}
	if w.Mistake != Unsubscribed {
		freeTier := func(s section) { s.at("usage", "unbilled")["free"] = []string{"no_subscription"} }
		if err := w.editSettings(freeTier); err != nil {
			return err
		}
	}
	args := []string{"migrate", "up"}
	if !w.view {
		args = []string{
			"usage", "attach", "public.requests", "--name", attached, "--apply", "--map", "tenant_key=tenant",
			"--map", "value=tokens", "--map", "at=created_at", "--map", "dimensions.api_key=api_key",
		}
	}
	_, _, err := w.command(ctx, append(args, "--database-url", w.server.URL())...)
	return err
}

// payers returns the table in which the application says who pays.
func (w *world) payers() string {
	if w.view {
		return "public.tenants"
	}
	return "weir.customers"
}

// webhooks returns what the application does as a subscription begins and ends.
func (w *world) webhooks(ctx context.Context, a *account, s *subscription) (steps []step) {
	var meters []string // nil: all
	for _, m := range a.meters {
		if a.included != nil {
			meters = append(meters, m.name)
		}
	}
	say := func(at time.Time, pays bool) {
		customer := &s.customer
		var paying *bool
		if a.habit == vouches {
			paying = &pays
		} else if a.habit == clears && !pays {
			customer = nil
		}
		update := `UPDATE ` + w.payers() + ` SET customer = $2, paying = $3, meters = $4 WHERE tenant_key = ANY ($1) AND exporter <> $5`
		steps = append(steps, step{at: at, what: fmt.Sprintf("pays: %t (%s)", pays, a.habit), do: func() error {
			return w.exec(ctx, update, a.tenants, customer, paying, meters, plainLane)
		}})
	}
	if s.payment != paid { // the checkout has made the customer
		say(s.start().Add(-11*time.Minute), false)
	}
	if !s.told.IsZero() {
		say(s.told, true)
	}
	if final := s.final(); final.ending.cancels() {
		say(final.end.Add(time.Second), false)
	}
	return steps
}

const (
	requestSQL = `INSERT INTO public.requests (tenant, tokens, created_at, api_key) SELECT $1, $2, $3, id FROM api_keys`
	usageSQL   = `
INSERT INTO weir.usage (tenant_key, meter, value, at, key, dimensions)
VALUES ($1, $2, $3::text::numeric, $4, nullif($5, ''), $6)`
)

// record inserts the usage that the application has had until a time.
func (w *world) record(ctx context.Context, until time.Time) error {
	var batch pgx.Batch
	due := func(at time.Time) bool { return at.After(w.recorded) && !at.After(until) }
	for _, a := range w.accounts {
		for _, m := range w.meters {
			for i, r := range a.rows[m] {
				switch {
				case m.aggregate == weighted:
					if due(r.at) && r.starts {
						batch.Queue(usageSQL, r.tenant, m.name, "1", r.at, r.key, "{}")
					}
					if due(r.recorded) && r.stops {
						batch.Queue(usageSQL, r.tenant, m.name, "0", r.recorded, r.key, "{}")
					}
				case !due(r.recorded), r.enqueued:
				case r.table != "":
					reinsert(&batch, r, a.rows[m][:i])
				case m.name == attached:
					batch.Queue(requestSQL, r.tenant, r.value, r.at)
				default:
					region := fmt.Sprintf(`{"region": "r%d"}`, r.region)
					batch.Queue(usageSQL, r.tenant, m.name, fmt.Sprint(r.value, r.digits), r.at, r.key, region)
				}
			}
		}
	}
	w.recorded = until
	return w.db.SendBatch(ctx, &batch).Close()
}

// rotateKey deletes the API key, which changes the rows that have used it.
func (w *world) rotateKey(ctx context.Context) error {
	return w.exec(ctx, `DELETE FROM public.api_keys; INSERT INTO public.api_keys DEFAULT VALUES`)
}
