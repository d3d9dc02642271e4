package doctor

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// unwritableSQL lists the application's tables whose updates and deletes Postgres refuses because of a publication.
// It looks at weir's publication, $1, and at the lists of columns that leave a mark of weir's out of other ones.
const unwritableSQL = `
WITH published AS (
    SELECT p.pubname, r.prrelid AS listed, c.oid AS id, c.relreplident = 'f' AS whole_row,
           p.pubname IN ('weir', $1::text) AS ours,
           coalesce(to_jsonb(p) ->> 'pubgencols' = 'n', false) AS without_generated,
           (SELECT array_agg(attname) FROM pg_attribute
             WHERE attrelid = r.prrelid AND attnum = ANY (r.prattrs)) AS columns,
           (SELECT array_agg(attname) FROM pg_attribute
             WHERE attrelid = r.prrelid AND r.prqual::text LIKE '%:varattno ' || attnum || ' %') AS filtered,
           (SELECT array_agg(attname) FROM pg_attribute
             WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated <> '') AS generated,
           (SELECT array_agg(a.attname)
              FROM pg_index i
              JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (i.indkey[:i.indnkeyatts - 1])
             WHERE i.indrelid = c.oid AND i.indimmediate
               AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END) AS identity
      FROM pg_publication p
      JOIN pg_publication_rel r ON r.prpubid = p.oid
     CROSS JOIN LATERAL (SELECT r.prrelid UNION SELECT relid FROM pg_partition_tree(r.prrelid)) part (id)
      JOIN pg_class c ON c.oid = part.id
     WHERE (p.pubupdate OR p.pubdelete) AND c.relkind = 'r' AND c.relnamespace IS DISTINCT FROM to_regnamespace('weir')
       AND NOT p.puballtables -- such a publication lists the tables that it leaves out
), judged AS (
    SELECT *, CASE WHEN columns IS NOT NULL AND whole_row THEN 'a list of columns, although the table has REPLICA IDENTITY FULL'
                   WHEN NOT columns @> identity THEN 'a list of columns that lacks a part of the replica identity'
                   WHEN NOT ours THEN NULL
                   WHEN identity IS NULL AND NOT whole_row THEN 'no primary key or other replica identity'
                   WHEN NOT identity @> filtered THEN 'a row filter on other columns than the replica identity'
                   WHEN without_generated AND columns IS NULL AND generated && CASE WHEN whole_row THEN generated ELSE identity END
                   THEN 'an unpublished generated column in the replica identity' END AS cause
      FROM published
)
SELECT DISTINCT ON (pubname, listed) quote_ident(pubname), listed::regclass::text, id::regclass::text, ours, cause
  FROM judged
 WHERE cause IS NOT NULL
   AND (ours OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = id AND starts_with(attname, 'weir_') AND attname <> ALL (columns)))
 ORDER BY pubname, listed, id`

// unwritableTables looks for tables that can't be updated because of how they are published. That is so whether or not
// a relay streams.
func (d *Doctor) unwritableTables(ctx context.Context) {
	const check = "published tables"
	type table struct {
		Publication string
		Listed      string // in the publication: Name, or the table of which that is a partition
		Name        string
		Ours        bool // the publication is weir's
		Cause       string
	}
	found, err := fetch.Structs[table](ctx, d.db, "read the publications", unwritableSQL, d.Config.Replication.Publication)
	if d.failed(check, err) {
		return
	}
	for _, t := range found {
		drop := fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s", t.Publication, t.Listed)
		fix := drop + "; docs/relay/tables.md says how the table's inserts can wake a relay safely"
		if !t.Ours {
			fix = fmt.Sprintf("add weir's columns to the table on each subscriber, and publish all columns: "+
				"BEGIN; %s; ALTER PUBLICATION %s ADD TABLE ONLY %s; COMMIT; keep its row filter, if it has one", drop, t.Publication, t.Listed)
		}
		d.add(check, Fail, fix, "Postgres refuses to update or delete rows of %s: it is in the publication %s with %s",
			t.Name, t.Publication, t.Cause)
	}
}
