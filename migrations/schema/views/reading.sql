-- Only a type: what a row of a followed table says about one meter. The value is NULL outside the filter. The kind is
-- span, counters, restarting_counters, or for events the meter's aggregate. The reason says why it is set aside.
-- If a mapping varies, the kind first ends in ! where the row's own columns keep it outside the filter.
-- A counter keeps its value outside the filter, and has an until there.
-- For a span, or if a lookup has found no tenant, the reason first holds the JSON with which to ask again.
CREATE VIEW weir.reading AS
SELECT NULL::text AS meter, NULL::text AS kind, NULL::timestamptz AS began, NULL::text AS tenant_key, NULL::numeric AS value,
  NULL::timestamptz AS at, NULL::timestamptz AS until, NULL::jsonb AS dimensions, NULL::text AS key, NULL::text AS reason WHERE false;
