CREATE VIEW public.weir_customers WITH (security_barrier) AS
SELECT * FROM (
SELECT t.id AS tenant_key,
       nullif(t.stripe_customer_id, '') AS customer
  FROM public.accounts t
) payers -- keep the outer query: it makes the view read-only, and hides its rows from other roles
 WHERE has_table_privilege('weir.customers', 'SELECT');

BEGIN;
SET LOCAL lock_timeout = '2s';
SELECT weir.refuse_published('public.requests', 'weir_xact');
ALTER TABLE public.requests ADD COLUMN weir_xact xid8 NOT NULL DEFAULT '0';
COMMIT;

CREATE INDEX CONCURRENTLY requests_weir_xact_idx ON public.requests (weir_xact);

BEGIN;
SET LOCAL lock_timeout = '2s';
ALTER TABLE public.requests ALTER COLUMN weir_xact SET DEFAULT pg_current_xact_id();
CREATE VIEW weir.source_requests AS
SELECT "account_id"::text AS tenant_key,
       weir_meter AS meter,
       weir_value AS value,
       "created_at" AS at,
       ('{}'::jsonb) AS dimensions,
       (NULL)::text AS key,
       weir_xact AS xact
  FROM public.requests,
       LATERAL (SELECT 'input_tokens'::text, "input_tokens"::numeric UNION ALL
                SELECT 'output_tokens'::text, "output_tokens"::numeric) weir_meters (weir_meter, weir_value)
 WHERE weir_value IS NOT NULL;
SELECT weir.attach_usage('requests');
SELECT weir.close_view('source_requests');
SELECT weir.guard('source_requests');
COMMIT;
