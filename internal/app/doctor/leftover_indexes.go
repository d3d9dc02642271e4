package doctor

import (
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// leftoverIndexesSQL returns the quoted names of the invalid indexes that REINDEX CONCURRENTLY has left on weir's tables,
// their partitions and their TOAST tables. The suffix is _ccnew before the swap and _ccold after it, with a number if the
// name is taken. See https://www.postgresql.org/docs/current/sql-reindex.html#SQL-REINDEX-CONCURRENTLY.
//
// A rebuild that is running holds a lock on both indexes from its first phase to its last. Every role sees that lock,
// while pg_stat_progress_create_index hides the relations of other roles' commands. Vacuum takes a weaker one.
const leftoverIndexesSQL = `
SELECT format('%I.%I', n.nspname, c.relname)
  FROM pg_index i
  JOIN pg_class c ON c.oid = i.indexrelid
  JOIN pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_class t ON i.indrelid IN (t.oid, t.reltoastrelid)
  JOIN pg_class root ON root.oid = coalesce(pg_partition_root(t.oid), t.oid)
 WHERE NOT i.indisvalid
   AND c.relname ~ '_cc(new|old)[0-9]*$'
   AND root.relnamespace = 'weir'::regnamespace
   AND NOT EXISTS (SELECT FROM pg_locks l
                    WHERE l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
                      AND l.relation = c.oid
                      AND l.mode = 'ShareUpdateExclusiveLock')
 ORDER BY n.nspname = 'pg_toast', 1`

// leftoverIndexes warns of what an interrupted rebuild has left. weir works all the same, so this never fails.
func (d *Doctor) leftoverIndexes(ctx context.Context) {
	indexes, err := fetch.Values[string](ctx, d.db, "look for invalid indexes", leftoverIndexesSQL)
	if err != nil {
		d.add("indexes", Note, "", "can't be checked: %s", pgerr.Text(err))
		return
	}
	if len(indexes) == 0 {
		return
	}
	who := "the owner"
	var statements []string
	for _, index := range indexes {
		statements = append(statements, "DROP INDEX CONCURRENTLY IF EXISTS "+index+";")
		if strings.HasPrefix(index, "pg_toast.") {
			who = "the owner, or for pg_toast a superuser,"
		}
	}
	count := units.Agreeing(len(indexes), "invalid index", "invalid indexes")
	d.add("indexes", Warn, "while no rebuild runs, have "+who+" run, one at a time: "+strings.Join(statements, " "),
		"a REINDEX CONCURRENTLY that was interrupted has left %s. No query uses such an index, but it takes space, "+
			"and may slow writes", count)
}
