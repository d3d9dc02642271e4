package machine

import (
	"context"
	"strings"
)

// This file reads what the provider may have billed otherwise than the items' states say.

// gapsSQL are the times in which other copies of the database may have sent items. A copy that isn't adopted yet has no
// record of its gap, so all times count.
const gapsSQL = `coalesce((SELECT CASE WHEN pg_is_in_recovery() THEN gaps WHEN NOT copied AND history = ` + HistorySQL + ` THEN gaps END
                   FROM weir.home), '{(,)}')`

// lostSQL is Home.Lost.
const lostSQL = `coalesce((SELECT range_agg(g) FROM weir.home, unnest(gaps) g WHERE NOT lower_inf(g)), '{}')`

// billedSQL are the last columns of a Record. The time of an unseen attempt comes from the claim's own expression, so
// that a preview and a claim agree.
var billedSQL = `CASE WHEN d.first_attempt_at IS NULL AND d.state IN ('pending', 'quarantined')
            THEN ` + strings.NewReplacer("$7", gapsSQL, "$8", lostSQL).Replace(unseenAttempt) + ` END AS unseen_attempt_at,
       CASE WHEN d.state = 'rejected'
            THEN (SELECT bool_or(strpos(p.reason, '; evidence: ') = 0)
                    FROM weir.operations p
                   WHERE p.item_id = d.id AND p.action = 'recover' AND p.to_state = 'rejected') END IS TRUE AS rejected_on_word`

// Misbilled counts what is known to make a bill wrong.
type Misbilled struct {
	Waiting   int // items that wait for a person, except those that a person holds back
	Differing int // hours that differ from the provider's sums
	Dropped   int // events that the provider has reported as failed, and whose items may still be accepted
	// Unrecorded describes an item that waits since weir.combinations refuses its dimensions, or is "".
	Unrecorded string
}

const misbilledSQL = `
SELECT (SELECT count(*) FROM weir.deliveries WHERE attention AND exporter = ANY ($1) AND quarantine_reason IS DISTINCT FROM '` + Held + `'),
       (SELECT count(*) FROM weir.drifts WHERE exporter = ANY ($1) AND ` + DiffersSQL + `),
       (SELECT coalesce(sum(greatest(events, 1)), 0)::bigint FROM weir.suspects WHERE exporter = ANY ($1) AND settled_at IS NULL),
       coalesce((SELECT 'item ' || id || ' waits: ' || last_error FROM weir.deliveries
                  WHERE open AND exporter = ANY ($1) AND starts_with(last_error, 'combinations_unread') LIMIT 1), '')`

// CountMisbilled counts what is known to make the bills of the lanes wrong.
func CountMisbilled(ctx context.Context, db DB, lanes []string) (m Misbilled, err error) {
	rows, err := db.Query(ctx, misbilledSQL, lanes)
	err = One("count what isn't billed", rows, err, &m.Waiting, &m.Differing, &m.Dropped, &m.Unrecorded)
	return m, err
}
