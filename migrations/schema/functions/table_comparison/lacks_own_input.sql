-- Reports whether one of the row's own columns in a looked-up value is NULL or 0, given weir.compared_rows.inputs.
-- For tokens * (SELECT price …), a row without tokens has no value, whatever the price is.
CREATE OR REPLACE FUNCTION weir.lacks_own_input(inputs text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT inputs ~ '[nz]'
$function$;
