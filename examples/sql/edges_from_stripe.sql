-- Tells weir a tenant's billing periods, if the Stripe key may not read subscriptions. See docs/billing/periods.md.
--
-- Run it where you handle customer.subscription.created and customer.subscription.updated. $1 is the tenant, and $2 the
-- event as JSON, of API version 2025-03-31 or later. Events may come twice and in any order.
--
-- If you reset a billing cycle, delete the edge of the period's former end. If a tenant's meters have different cycles,
-- also set the column meters.
INSERT INTO weir.edges (tenant_key, at)
SELECT $1, to_timestamp(second::bigint)
  FROM jsonb_path_query($2, '$.data.object.items.data[*] ? (@.price.recurring.usage_type == "metered")') item,
       unnest(ARRAY[item ->> 'current_period_start', item ->> 'current_period_end']) second
    ON CONFLICT DO NOTHING;
