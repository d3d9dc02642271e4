-- What the comparison of a followed table must know about a row, and can't see in the row or in its usage.
-- Triggers only insert here, so they conflict with nobody. The notes are:
--
--   unpriced  the row is inside the filter, and its looked-up value is NULL
--   priced    that has ended, and the row was billed accordingly
--   moving    the row was written under weir.moving
--   decided   a person has dismissed the row's usage, or has undone what the comparison took back
--   settled   weir.settle_rows has run in the transaction that began at noted_at, whose usage so is no new row's
--   rescaled  a person has called a change of the meter's rows by the factor in level real
--   level     a person has dismissed this new level of a running row
--   ahead     the row was billed over a day before its time, so its usage is trimmed early
--   changed   the row is from before billing began, and has changed
CREATE TABLE weir.row_notes (
    meter    text COLLATE "C" NOT NULL,
    key      text COLLATE "C" NOT NULL,
    row_at   timestamptz,                                                    -- with meter and key, names the row
    note     text COLLATE "C" NOT NULL,
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    level    numeric
);

ALTER TABLE weir.row_notes REPLICA IDENTITY FULL;

CREATE INDEX row_notes_noted_idx ON weir.row_notes (note, noted_at);
