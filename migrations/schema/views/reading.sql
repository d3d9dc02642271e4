-- Only a type: what a row of a followed table says about one meter.
--
--   kind      span for a row with a start and an end; a name that ends in counters; or an event's aggregate
--   began     usage before this time isn't billed. NULL: the row has no such bound
--   value     NULL outside the filter, except for a counter
--   until     a span's end, which is infinity while it runs
--   reason    why the usage is set aside
--   lookup    the columns with which to look up the tenant again. Only a span has them, or a row without a tenant
--   excluded  the row's own columns keep it outside the filter, whatever a lookup says. See weir.varies
--   paused    the counter is outside the filter
--   unpriced  the row is inside the filter, but the lookup in its value finds nothing
--   cause     which of its reason's causes has occurred
--   inserted  the usage is the first value of a period's counter, whose row may have been there before
--
-- period_start and period_end bound the day or period that a counter's row is for.
CREATE VIEW weir.reading AS
SELECT NULL::text AS meter, NULL::text AS kind, NULL::timestamptz AS began, NULL::text AS tenant_key, NULL::numeric AS value,
  NULL::timestamptz AS at, NULL::timestamptz AS until, NULL::jsonb AS dimensions, NULL::text AS key, NULL::text AS reason,
  NULL::jsonb AS lookup, NULL::boolean AS excluded, NULL::boolean AS paused, NULL::boolean AS unpriced,
  NULL::timestamptz AS period_start, NULL::timestamptz AS period_end, NULL::text AS cause,
  NULL::boolean AS inserted WHERE false;
