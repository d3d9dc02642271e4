-- An identity's node in the last level of weir.packed_identities. Each shift by three bits gives that of the level before.
CREATE OR REPLACE FUNCTION weir.identity_leaf(identity bytea)
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT (((256 + get_byte(identity, 0)) * 256 + get_byte(identity, 1)) * 256 + get_byte(identity, 2)) * 64 + get_byte(identity, 3) / 4
$function$;
