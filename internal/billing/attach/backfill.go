package attach

import (
	"fmt"
	"strings"
	"time"
)

// backfillSQL gives a new mark to the rows of the table %[1]s that meet %[2]s. It commits after each 1,000 pages, so that
// it locks no row for long. The last statement finds the rows that the application has moved meanwhile. Names in the
// condition are the table's.
const backfillSQL = `
#variable_conflict use_column
BEGIN
    FOR weir_page IN 0..(SELECT max(pg_relation_size(oid)) / current_setting('block_size')::int FROM pg_class
                          WHERE oid = %[3]s::regclass OR oid IN (SELECT relid FROM pg_partition_tree(%[3]s))) BY 1000 LOOP
        UPDATE %[1]s SET weir_xact = DEFAULT
         WHERE ctid >= format('(%%s,0)', weir_page)::tid AND ctid < format('(%%s,0)', weir_page + 1000)::tid
           AND %[2]s;
        COMMIT;
    END LOOP;
    UPDATE %[1]s SET weir_xact = DEFAULT
     WHERE %[2]s;
END
`

// backfill returns the step that has the final rows count that are older than the attachment, and not older than since.
// A row that it has marked is no longer such a row, so the step can be repeated. Rows with the mark 1 aren't final,
// and those with 2 are billed.
func backfill(t table, source, at, final string, since time.Time) string {
	earlier := fmt.Sprintf("weir_xact NOT IN ('1', '2') AND pg_visible_in_snapshot(weir_xact, (SELECT c.since FROM weir.cursors c WHERE c.source = %s))\n"+
		"           AND (%s) >= %s AND (%s)", quoted(source), at, quoted(since.UTC().Format(time.RFC3339Nano)), final)
	body := fmt.Sprintf(backfillSQL, t.name, earlier, quoted(t.name))
	tag := "$weir$"
	for strings.Contains(body, tag) {
		tag = "$weir_" + tag[5:]
	}
	return "DO " + tag + body + tag + ";"
}
