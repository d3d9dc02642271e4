ALTER TABLE weir.two_ways ADD COLUMN IF NOT EXISTS tenants text[];

ALTER TABLE weir.escaped_rows DROP CONSTRAINT IF EXISTS escaped_rows_what_check,
    ADD CONSTRAINT escaped_rows_what_check CHECK (what = ANY (ARRAY['copied'::text, 'changed'::text, 'deleted'::text, 'renewed'::text, 'lost'::text, 'dropped'::text])) NOT VALID;
COMMIT;

ALTER TABLE weir.escaped_rows VALIDATE CONSTRAINT escaped_rows_what_check;
