package audit

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Mismatch has the ids of incomplete items: those that have a row in only one of the two tables.
type Mismatch struct {
	Unstaged []int64 // only in weir.outbox: the trigger didn't run, and they are never sent
	Orphaned []int64 // only in weir.deliveries: there is nothing to send, and ordered lanes wait for them
}

// compareSQL reads a page of each table, both after the same id, and compares them up to the end of the shorter one. A
// transaction writes both rows or none, and one statement sees both tables at the same moment. With $3, it also counts
// the page's items, and on the last page the packed ones.
const compareSQL = `
WITH o AS MATERIALIZED (
    SELECT id FROM weir.outbox WHERE id > $1 ORDER BY id LIMIT $2
), d AS MATERIALIZED (
    SELECT id FROM weir.deliveries WHERE id > $1 ORDER BY id LIMIT $2
), page AS (
    SELECT least(CASE WHEN (SELECT count(*) FROM o) = $2 THEN (SELECT max(id) FROM o) END,
                 CASE WHEN (SELECT count(*) FROM d) = $2 THEN (SELECT max(id) FROM d) END) AS upto
)
SELECT coalesce(upto, 0),
       ARRAY(SELECT id FROM o WHERE id <= coalesce(upto, id) EXCEPT SELECT id FROM d ORDER BY id),
       ARRAY(SELECT id FROM d WHERE id <= coalesce(upto, id) EXCEPT SELECT id FROM o ORDER BY id),
       (SELECT json_agg(c ORDER BY items DESC)
          FROM (SELECT exporter, state, count(*) AS items
                  FROM weir.deliveries
                 WHERE $3 AND id > $1 AND id <= coalesce(upto, (SELECT max(id) FROM d))
                 GROUP BY exporter, state
                 UNION ALL
                SELECT exporter, unnest('{accepted,confirmed}'::text[]), unnest(ARRAY[sum(unconfirmed), sum(items - unconfirmed)])
                  FROM weir.packs
                 WHERE $3 AND upto IS NULL
                 GROUP BY exporter) c
         WHERE items > 0)
  FROM page`

// Compare finds incomplete items among about limit items with ids above after. It returns the id after which to
// continue, or 0 at the end. It locks nothing.
func Compare(ctx context.Context, db fetch.Writer, after int64, limit int) (found Mismatch, next int64, err error) {
	return compare(ctx, db, after, limit, nil)
}

// compare also adds the items to counts, unless that is nil.
func compare(ctx context.Context, db fetch.Writer, after int64, limit int, counts machine.Counts) (found Mismatch, next int64, err error) {
	var groups []struct {
		Exporter string
		State    machine.State
		Items    int64
	}
	err = fetch.Rows(ctx, db, "compare weir.outbox with weir.deliveries", compareSQL, after, limit, counts != nil).
		One(&next, &found.Unstaged, &found.Orphaned, &groups)
	for _, g := range groups {
		counts.Add(counts.Name(g.Exporter), g.State, g.Items)
	}
	return found, next, err
}

// ComparePage is how many items one statement compares or mends.
const ComparePage = 10_000

// Mismatches compares all items, and calls each with the result of every page. It returns 0 at the end; after an error,
// the id up to which it has compared.
func Mismatches(ctx context.Context, db fetch.Writer, each func(Mismatch)) (upTo int64, err error) {
	for {
		found, next, err := Compare(ctx, db, upTo, ComparePage)
		if err != nil {
			return upTo, err
		}
		each(found)
		if next == 0 {
			return 0, nil
		}
		upTo = next
	}
}

// Mend completes items: it inserts missing rows of weir.deliveries, and deletes those that have none in weir.outbox. If
// another history may have sent an item, longer ago than the provider remembers, Mend quarantines it as unstaged.
func Mend(ctx context.Context, db fetch.Writer, ids []int64) (staged, removed int64, err error) {
	err = fetch.Rows(ctx, db, "mend", `SELECT staged, removed FROM weir.mend($1)`, ids).One(&staged, &removed)
	return staged, removed, err
}
