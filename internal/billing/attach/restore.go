package attach

import (
	"context"
	"fmt"
	"slices"
)

// existing is what the database has of a source.
type existing struct {
	cursor, view bool
	final        string // its condition for final rows, or ""
}

const existingSQL = `
SELECT v.view IS NOT NULL, to_regclass('weir.source_' || $1) IS NOT NULL, coalesce(v.final, ''),
       coalesce($2 = ANY (v.names), false), EXISTS (SELECT FROM weir.windows WHERE source = $1),
       coalesce((SELECT min(substr(o.view, 8)) FROM weir.views o
                  WHERE o.mark = 'weir_xact' AND o.view <> 'source_' || $1 AND to_regclass($2) = ANY (o.tables)), '')
  FROM (SELECT) one
  LEFT JOIN weir.views v ON v.view = 'source_' || $1`

// lookUp reads what there is of a source, and returns an error if the table can't become or remain that source.
func (t table) lookUp(ctx context.Context, source string, o Options) (e existing, err error) {
	var named, used bool
	var sharer string
	if err := t.db.QueryRow(ctx, existingSQL, source, t.name).Scan(&e.cursor, &e.view, &e.final, &named, &used, &sharer); err != nil {
		return e, fmt.Errorf("look at the source %s: %w", source, err)
	}
	switch {
	case !e.cursor && used && len(o.Meters) > 0:
		return e, fmt.Errorf("weir has already counted usage under the source name %s: choose another name with --name", source)
	case !e.cursor && used:
		return e, fmt.Errorf("weir has already counted usage under the source name %s: choose another name with --name, and "+
			"keep the meter with --map \"meter='%[1]s'\"", source)
	case e.cursor && e.view && !named && !slices.Contains(t.attached, source):
		return e, fmt.Errorf("another table is attached as %s: choose another name with --name", source)
	case sharer != "" && !o.Since.IsZero():
		return e, t.sharedMarks(sharer)
	case e.cursor && !t.column && o.Since.IsZero():
		return e, fmt.Errorf("%s has lost its column weir_xact, so weir can't tell which of its rows are billed: add --since "+
			"with the time of the first unbilled row", t.name)
	}
	return e, nil
}

// sharedMarks is the error of --since for a table whose marks another source reads.
func (t table) sharedMarks(source string) error {
	return fmt.Errorf("the source %s reads %s too, so --since would make it count the earlier rows as well: leave out "+
		"--since, and insert the usage of those rows into weir.usage yourself", source, t.name)
}
