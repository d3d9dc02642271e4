-- Notes what the comparison can't see in a row later: that a data migration has written it, or that it lacked its price.
CREATE OR REPLACE FUNCTION weir.note_rows(olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    old   weir.reading;
    new   weir.reading;
    i     int := 0;
    note  text;
    notes weir.row_notes[];
BEGIN
    FOREACH new IN ARRAY coalesce(news, '{}') LOOP
        i := i + 1;
        CONTINUE WHEN (handling = 'moving' OR new.unpriced OR (olds[i]).unpriced) IS NOT TRUE;
        CONTINUE WHEN new.kind NOT IN ('sum', 'count', 'span') OR coalesce(new.until, new.at) < moment - interval '91 days';
        old := olds[i];
        IF handling = 'moving' THEN
            CONTINUE WHEN old = new;
            note := 'moving';
        ELSIF new.unpriced THEN
            CONTINUE WHEN old.unpriced AND (old.key, old.at) IS NOT DISTINCT FROM (new.key, new.at);
            note := 'unpriced';
        ELSE
            note := 'priced';
        END IF;
        notes := notes || ROW(new.meter, new.key, new.at, note, moment, NULL)::weir.row_notes;
    END LOOP;
    IF notes IS NOT NULL THEN
        INSERT INTO weir.row_notes SELECT * FROM unnest(notes);
    END IF;
END
$function$;
