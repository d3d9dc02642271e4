package store

// Kind is the subject_kind of the items of windows.
const Kind = "window"

// ItemOfWindowSQL is whether the item o is one of the window w, or replaces one.
const ItemOfWindowSQL = `regexp_replace(o.subject_ref, '/[0-9~]+$', '') = (SELECT ref FROM weir.address(w))`

// Weighted is the aggregate of level × time.
const Weighted = "time_weighted"

// SettingsSQL is weir.meters with the end of each row's time.
const SettingsSQL = `
    SELECT *, lead(valid_from, 1, 'infinity') OVER (PARTITION BY meter ORDER BY valid_from) AS valid_to
      FROM weir.meters`

// LatestSQL are the settings that hold from now on, or from the next full hour.
const LatestSQL = `SELECT DISTINCT ON (meter) * FROM weir.meters ORDER BY meter, valid_from DESC`

// PlannedSQL is whether the window w only waits for its tenant's next renewal: its peak or level is dated within a day of
// that, as a downgrade is. Nobody is asked about it.
const PlannedSQL = `CASE WHEN w.held = 'future' THEN
       (SELECT w.last_at BETWEEN p.ends - interval '1 day' AND p.ends + interval '1 day' FROM weir.period(w.tenant_key, w.meter, now()) p)
       END IS TRUE`
