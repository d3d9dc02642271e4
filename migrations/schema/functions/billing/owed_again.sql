-- The windows of a tenant that were left unsent as free, and have a payer now. An earlier release may have marked
-- them as shadowed.
CREATE OR REPLACE FUNCTION weir.owed_again(tenant text)
 RETURNS SETOF tid
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT w.ctid
  FROM weir.windows w
 WHERE EXISTS (SELECT FROM weir.payers y WHERE y.tenant_key = tenant)
   AND w.tenant_key = tenant AND (w.free IS NOT NULL OR w.shadowed IS NOT NULL) AND w.next_at IS NULL
   AND (SELECT a.configured ? 'shadow' FROM weir.address(w) a) IS NOT TRUE
OFFSET 0 -- or a caller's join may ask for the address of every tenant's free windows
$function$;
