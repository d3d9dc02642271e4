CREATE TABLE IF NOT EXISTS weir.invoice_lines (
    id           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    exporter     text COLLATE "C" NOT NULL,
    mode         text COLLATE "C" NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    invoice      text COLLATE "C" NOT NULL,
    part         text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    period_start timestamptz NOT NULL,
    period_end   timestamptz NOT NULL,
    status       text NOT NULL CHECK (status IN ('equal', 'differs', 'not_compared')),
    result       jsonb NOT NULL,
    facts        jsonb NOT NULL,
    lacks        numeric NOT NULL,
    carried      numeric NOT NULL DEFAULT 0,
    carries      integer NOT NULL DEFAULT 0,
    written_off  numeric NOT NULL DEFAULT 0,
    unsettled    boolean NOT NULL GENERATED ALWAYS AS
                 ((status <> 'not_compared' OR lacks <> 0) AND lacks <> carried AND lacks <> carried + written_off) STORED,
    compared_at  timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT invoice_lines_key UNIQUE (exporter, mode, customer, invoice, part)
);

CREATE INDEX IF NOT EXISTS invoice_lines_unsettled_idx ON weir.invoice_lines (id) WHERE unsettled;
COMMIT;

ALTER TABLE weir.reconcilers
    ADD COLUMN IF NOT EXISTS invoices_next_at  timestamptz,
    ADD COLUMN IF NOT EXISTS invoices_at       timestamptz,
    ADD COLUMN IF NOT EXISTS invoices_problem  text,
    ADD COLUMN IF NOT EXISTS invoices_progress jsonb;
