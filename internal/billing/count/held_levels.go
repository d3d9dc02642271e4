package count

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file holds the levels of a meter that has left the settings.
//
// A level is billed until its producer records another one. If no relay has the meter, the producer may be gone too, or
// the name is mistyped. weir can't know which, so it bills no further, and asks:
//
//	billed ── no living relay has the meter ──▶ held ── a person ends them ──▶ ended
//	   ▲                                         │                              │
//	   ├──────── one has it: the gap is billed ──┘                              │
//	   └──────── one has it: only levels that are dated after the end count ────┘
//
// Only a running relay notes that a meter is missing, so a time without any relay holds nothing.

// wantedSQL is what weir.meters should say about each meter, by the plans in $1. The first of them is this relay's, and
// $2 reports whether that is weir run --once.
const wantedSQL = `
SELECT m.meter, repeats.now AS repeat, has_levels AND NOT said.named AS missing,
       has_levels AND CASE WHEN said.mine AND NOT $2::bool THEN false
                           WHEN said.mine AND said.relays = 1 THEN true
                           ELSE m.scheduled END AS scheduled,
       said.mine AND m.ended_at IS NOT NULL AS returns
  FROM (` + store.LatestSQL + `) m,
       LATERAL (SELECT count(*) AS relays, count(*) > 0 AS named, bool_or(p.place = 1) IS TRUE AS mine,
                       bool_or(g.repeat IS TRUE) FILTER (WHERE g.keeps_repeat IS NOT TRUE AND g.aggregate = m.aggregate) AS repeat
                  FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS p (plan, place),
                       jsonb_to_recordset(nullif(p.plan -> 'meters', 'null')) AS g (meter text, aggregate text, repeat bool, keeps_repeat bool)
                 WHERE g.meter = m.meter) said,
       LATERAL (SELECT coalesce(said.repeat, m.repeat)) repeats (now),
       LATERAL (SELECT repeats.now OR m.aggregate = 'time_weighted') kind (has_levels)`

// outdatedSQL is whether the row m of weir.meters differs from w, a row of wantedSQL.
const outdatedSQL = `(m.repeat, m.missing_since IS NOT NULL, m.scheduled) <> (w.repeat, w.missing, w.scheduled)`

const notePlansSQL = `
WITH noted AS (
    UPDATE weir.meters m
       SET repeat = w.repeat,
           scheduled = w.scheduled,
           missing_since = CASE WHEN w.missing THEN coalesce(m.missing_since, now()) END
      FROM (` + wantedSQL + `) w
     WHERE w.meter = m.meter AND ` + outdatedSQL + `
 RETURNING m.meter, m.missing_since, m.ended_at
)
SELECT DISTINCT meter FROM noted WHERE missing_since = now() AND ended_at IS NULL ORDER BY meter`

// NotePlans holds the levels of the meters that none of plans has, resumes those of the others, and stores which meters
// repeat theirs. plans are those of all living relays, the caller's first. once reports that the caller ends when its
// work is done. NotePlans returns the meters whose levels it has begun to hold.
func NotePlans(ctx context.Context, db store.DB, plans []Plan, once bool) (held []string, err error) {
	text, err := json.Marshal(plans)
	if err != nil {
		return nil, fmt.Errorf("note which meters relays have: %w", err)
	}
	err = store.Writing(ctx, db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, lockMetersSQL); err != nil {
			return err
		}
		held, err = fetch.Values[string](ctx, tx, "update weir.meters", notePlansSQL, string(text), once)
		return err
	})
	return held, fetch.Wrap("note which meters relays have", store.Busy(err))
}

// HeldLevels is a meter whose levels aren't billed, since no relay has it in its settings.
type HeldLevels struct {
	Meter     string
	Aggregate string
	Tenant    string    // one that has a level
	Since     time.Time // when a relay first missed the meter
	// Overdue reports that it has been missing for too long to return with a deployment or a scheduled run.
	Overdue bool
}

// heldLevelsSQL leaves out the meters that have no level to bill. A deployment may take a quarter of an hour to start
// the relay that has a meter, and a scheduler a day.
const heldLevelsSQL = `
SELECT m.meter, m.aggregate, t.tenant_key, m.missing_since,
       m.missing_since < now() - CASE WHEN m.scheduled THEN interval '25 hours' ELSE interval '15 minutes' END
  FROM (` + store.LatestSQL + `) m,
       LATERAL (SELECT tenant_key
                  FROM (SELECT tenant_key FROM weir.accruals a WHERE a.meter = m.meter AND a.stale_from IS NOT NULL
                         UNION ALL
                        SELECT tenant_key FROM weir.windows w
                         WHERE m.repeat AND w.meter = m.meter AND w.aggregate IN ('last', 'max') AND w.total <> 0) l
                 WHERE NOT EXISTS (SELECT FROM weir.tenants s WHERE s.tenant_key = l.tenant_key AND s.state = 'moved')
                 LIMIT 1) t
 WHERE m.missing_since IS NOT NULL AND m.ended_at IS NULL
 ORDER BY m.meter`

// ReadHeldLevels returns the meters whose levels wait for a person.
func ReadHeldLevels(ctx context.Context, db store.Queryer) ([]HeldLevels, error) {
	return fetch.Structs[HeldLevels](ctx, db, "read held levels", heldLevelsSQL)
}

// EndedLevels is a meter whose levels a person has ended.
type EndedLevels struct {
	Meter     string    `json:"meter"`
	Aggregate string    `json:"aggregate"`
	At        time.Time `json:"at"` // nothing is billed for the time after it
}

// endLevelsSQL ends level × time where it was billed up to when the meter went missing: no relay may have run for days
// before that. The end of a period is billed two minutes ahead.
const endLevelsSQL = `
WITH held AS (
    SELECT m.meter, m.aggregate,
           greatest(coalesce(billed.until, m.missing_since), (SELECT max(ended_at) FROM weir.meters WHERE meter = $1)) AS at
      FROM (` + store.LatestSQL + `) m,
           LATERAL (SELECT max(until) AS until
                      FROM weir.accruals a, least(a.stale_from, a.reached) until
                     WHERE a.meter = m.meter AND m.aggregate = 'time_weighted'
                       AND isfinite(until) AND until <= m.missing_since + interval '2 minutes') billed
     WHERE m.meter = $1 AND m.missing_since IS NOT NULL AND m.ended_at IS NULL
), ended AS (
    UPDATE weir.meters m
       SET ended_at = held.at
      FROM held
     WHERE m.meter = held.meter AND m.missing_since IS NOT NULL AND m.ended_at IS NULL
 RETURNING m.meter
)
SELECT * FROM held WHERE meter IN (TABLE ended)`

// EndLevels ends all held levels of a meter, for good. It returns nothing if they aren't held.
func EndLevels(ctx context.Context, db store.Queryer, meter string) ([]EndedLevels, error) {
	return fetch.Structs[EndedLevels](ctx, db, "end the levels of "+meter, endLevelsSQL, meter)
}
