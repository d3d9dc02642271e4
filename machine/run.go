package machine

import (
	"fmt"
	"strings"
)

// Runs limits the runs of a claim. A run is the first item of a line and those that follow it without a gap. The
// claimer must send them in order, and hand back all that come after one that isn't accepted, or that the claim hasn't
// returned since one of its rows is broken. The zero Runs claims only the first items.
//
// Only items without an earlier attempt form a run. So after a failure or a crash each item goes alone, and an item that
// fails again and again costs those behind it nothing.
//
// Only PerKey and PerSource have runs, and only while the claimer has no Others.
type Runs struct {
	Length int // the most items in one run
	Items  int // the most items in all runs: each gets an equal share, and at least its first item
}

// runsSQL continues a claim whose CTE due has locked the first items. It reads the items behind each twice: all that
// are open, and those that it can lock and claim. The run is the beginning that both lists have in common.
//
// A run holds its line as a single item does: by its earliest open item, which is leased.
const runsSQL = `, runs AS MATERIALIZED (
    SELECT id, first_attempt_at, 0::bigint AS follows FROM due
     UNION ALL
    SELECT taken.id, NULL, coalesce(h.ids[taken.place - 1], due.id)
      FROM due
     CROSS JOIN LATERAL (
           SELECT h.source, h.order_key, ARRAY(
                  SELECT e.id FROM weir.deliveries e WHERE %[1]s
                   ORDER BY e.id
                   LIMIT greatest(least($%[2]d, $%[3]d / (SELECT count(*) FROM due)) - 1, 0)) AS ids
             FROM weir.deliveries h
            WHERE h.id = due.id AND due.first_attempt_at IS NULL
           OFFSET 0) h
     CROSS JOIN LATERAL (
           SELECT id, row_number() OVER () AS place
             FROM (SELECT e.id FROM weir.deliveries e WHERE %[1]s
                      AND e.id <= h.ids[cardinality(h.ids)]
                      AND e.state = 'pending' AND e.next_attempt_at <= clock_timestamp() AND e.first_attempt_at IS NULL
                    ORDER BY e.id
                      FOR UPDATE OF e SKIP LOCKED) locked) taken
     WHERE taken.id = h.ids[taken.place]
)`

// isBehind has the condition that e is open and behind the item due in the line of h, for the policies that have runs.
var isBehind = map[Order]string{
	PerKey:    `e.open AND e.exporter = $1 AND e.source = h.source AND e.order_key = h.order_key AND e.id > due.id`,
	PerSource: `e.open AND e.exporter = $1 AND e.source = h.source AND e.source <> '' AND e.id > due.id`,
}

// hasRuns reports whether claims may take more than the first item of a line.
func (o Order) hasRuns() bool { return isBehind[o] != "" }

// take returns the rest of a claim that has locked its first items, and has used so many parameters. Those of the gaps
// come next, if there are any, and then those of Runs.
func (o Order) take(parameters int, gaps bool) string {
	unseen := "NULL::timestamptz"
	if gaps {
		unseen = strings.NewReplacer("$gaps", fmt.Sprint("$", parameters+1), "$lost", fmt.Sprint("$", parameters+2)).Replace(unseenAttempt)
		parameters += 2
	}
	if !o.hasRuns() {
		return fmt.Sprintf(claimTake, "due", unseen)
	}
	return fmt.Sprintf(runsSQL, isBehind[o], parameters+1, parameters+2) + fmt.Sprintf(claimTake, "runs due", unseen) + `, due.follows`
}
