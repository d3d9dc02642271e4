package machine

import (
	"fmt"
	"strings"
)

// pair is a statement that gets the ids of its items, and one that scans for them.
type pair struct{ byID, byScan string }

// ofOrders makes the statements for each ordering policy.
func ofOrders[T any](make func(Order) T) map[Order]T {
	all := map[Order]T{"": make("")}
	for _, o := range Orders {
		all[o] = make(o)
	}
	return all
}

// isDue is the condition that an item can be claimed now.
const isDue = `(c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
            OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())`

// isFirst has the condition of each ordering policy that an item is the first in its line. An earlier open item keeps
// the others back, even if it isn't due yet. The search goes backwards, since the index of a busy line begins with the
// entries of settled items until a vacuum.
var isFirst = map[Order]string{
	PerKey: `
       AND (c.order_key IS NULL OR (
            SELECT e.id FROM weir.deliveries e
             WHERE e.open
               AND e.exporter = c.exporter
               AND e.source = c.source
               AND e.order_key = c.order_key
               AND e.id < c.id
             ORDER BY e.id DESC LIMIT 1) IS NULL)`,

	PerSource: `
       AND (c.source IS NULL OR c.source = '' OR (
            SELECT e.id FROM weir.deliveries e
             WHERE e.open
               AND e.exporter = c.exporter
               AND e.source = c.source
               AND e.source <> ''
               AND e.id < c.id
             ORDER BY e.id DESC LIMIT 1) IS NULL)`,

	// Items that their producer has quarantined (lease_token 0) were never in the line.
	StopTheLine: `
       AND c.id = ` + headOfLine + `
       AND NOT EXISTS (
            SELECT FROM weir.deliveries e
             WHERE e.attention
               AND e.exporter = $1
               AND e.lease_token > 0)`,
}

// dueByID returns the CTE of those items that are due, as far as ids names them. home is the condition atHome.
func dueByID(o Order, home, ids string) string {
	return `
WITH due AS MATERIALIZED (
    SELECT c.id, c.first_attempt_at
      FROM weir.deliveries c
     WHERE c.id = ANY (` + ids + `::bigint[])
       AND c.exporter = $1
       AND ` + isDue + isFirst[o] + `
       AND ` + home + `
     ORDER BY c.id
`
}

// dueByScan returns the CTE of up to limit items that are due, from the item after on.
func dueByScan(o Order, home, after, limit string) string {
	due := `
    SELECT c.id, c.first_attempt_at
      FROM weir.deliveries c
     WHERE c.exporter = $1
       AND c.open
       AND ` + isDue + `
       AND ` + home + `
       AND (SELECT true FROM weir.outbox o WHERE o.id = c.id LIMIT 1) -- or rows with nothing to send would fill the page
`
	if l, ordered := lines[o]; ordered {
		return `
WITH RECURSIVE ` + l.heads(after) + `, due AS MATERIALIZED (
    SELECT c.* FROM ` + ofHeads(due) + `
     LIMIT ` + limit + `
`
	}
	return `
WITH due AS MATERIALIZED (` + due + isFirst[o] + `
       AND c.id > ` + after + `
     ORDER BY c.id
     LIMIT ` + limit + `
`
}

// ofHeads returns the rows of heads for which query has a row, in their order. query is of one item, c. OFFSET 0 keeps
// Postgres from reading all open items and looking for each among the heads.
func ofHeads(query string) string {
	return `heads CROSS JOIN LATERAL (` + query + `       AND c.id = heads.id OFFSET 0) c`
}

// line is how a scan finds the lines of an ordering policy. It reads only the first item of each, since a million
// others may wait behind it.
type line struct {
	key     []string // the columns that name a line
	indexed string   // the condition of the index on key and id
	free    string   // the condition that an item is in no line
}

var lines = map[Order]line{
	PerKey:    {[]string{"source", "order_key"}, `source IS NOT NULL`, `order_key IS NULL`},
	PerSource: {[]string{"source"}, `source <> ''`, `coalesce(source, '') = ''`},
}

// heads returns the CTEs of the first items of all lines, in the order of the index, and then of the items in no line.
// It begins after the line of the item after, or after the item itself if that is in no line.
func (l line) heads(after string) string {
	columns := func(format string) string {
		all := make([]string, len(l.key))
		for i, c := range l.key {
			all[i] = fmt.Sprintf(format, c)
		}
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf(`line (%[1]s, id) AS (
    SELECT %[2]s, NULL::bigint
      FROM (VALUES (1)) start LEFT JOIN weir.deliveries ON id = %[6]s
     WHERE id IS NULL OR NOT (%[5]s)
     UNION ALL
    SELECT n.*
      FROM line
     CROSS JOIN LATERAL (
           SELECT %[1]s, id
             FROM weir.deliveries d
            WHERE exporter = $1 AND open AND %[4]s
              AND (%[1]s) > (%[3]s)
            ORDER BY %[1]s, id
            LIMIT 1) n
), heads AS NOT MATERIALIZED (
    SELECT id FROM line WHERE id IS NOT NULL AND NOT (%[5]s)
     UNION ALL
   (SELECT id
      FROM weir.deliveries
     WHERE exporter = $1 AND open AND %[5]s
       AND id > coalesce((SELECT id FROM weir.deliveries WHERE id = %[6]s AND %[5]s), 0)
     ORDER BY id)
)`, columns("%s"), columns("coalesce(%s, '')"), columns("line.%s"), l.indexed, l.free, after)
}
