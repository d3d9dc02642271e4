-- Returns the entries that take a row's bill from one value to another: from 100 to 130, that is 30. If the usage moves,
-- they are -100 where it was, and 130 where it is now. So they are if the new value is one such as NaN, which must wait.
CREATE OR REPLACE FUNCTION weir.value_difference(old weir.reading, new weir.reading, moves boolean)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF moves OR abs(new.value) >= 1e29 THEN
        old.value := -old.value;
        RETURN ARRAY[old, new];
    END IF;
    new.value := coalesce(new.value, 0) - coalesce(old.value, 0);
    RETURN ARRAY[new];
END
$function$;
