package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Own is the source whose rows producers insert into weir.usage. All others are tables that somebody has attached:
// weir reads them through the view weir.source_NAME, which has the same columns.
const Own = "usage"

// SourcesSQL lists the names of the sources: the attached ones, then Own.
const SourcesSQL = `SELECT source FROM weir.cursors ORDER BY source = 'usage', source`

// ReadSources returns the names that SourcesSQL lists.
func ReadSources(ctx context.Context, db Queryer) ([]string, error) {
	return fetch.Values[string](ctx, db, "sources", SourcesSQL)
}

// Relation returns the table or view that has a source's rows. weir.cursors takes only names that need no quotes.
func Relation(source string) string {
	if source == Own {
		return "weir.usage"
	}
	return "weir.source_" + source
}

// attachedSQL is the rows of the view %[1]s that meet the condition %[2]s. No constraint keeps a row out of a table
// that isn't weir's, and one that can't be counted would stop all others. So such rows count as usage of a meter
// without a name, which is held like that of every unknown meter. A quotient may have any number of decimals, of
// which 20 count. OFFSET has sound computed once a row.
const attachedSQL = `
    SELECT NULL::oid AS part,
           CASE WHEN sound THEN tenant_key ELSE '' END COLLATE "C" AS tenant_key,
           CASE WHEN sound THEN meter ELSE '' END COLLATE "C" AS meter,
           CASE WHEN sound THEN round(value, least(scale(value), 20)) ELSE 0 END AS value,
           CASE WHEN sound THEN at ELSE now() END AS at,
           CASE WHEN sound THEN dimensions ELSE '{}' END AS dimensions,
           CASE WHEN sound THEN key END COLLATE "C" AS key,
           xact::text::numeric * 1e25 + n AS recorded,
           false AS is_null
      FROM (SELECT tenant_key, meter, value, at, coalesce(dimensions, '{}') AS dimensions, key,
                   xact, row_number() OVER () AS n,
                   (octet_length(tenant_key) BETWEEN 1 AND 255
                    AND octet_length(meter) BETWEEN 1 AND 100
                    AND abs(value) < 1e30
                    AND at >= '2000-01-01Z' AND at < '2200-01-01Z'
                    AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)
                    AND (key IS NULL OR octet_length(key) <= 255)) IS TRUE AS sound
              FROM %[1]s
             WHERE %[2]s
            OFFSET 0) r`

// ownSQL is the rows of weir.usage that meet the condition after it. A published row is stored unrounded. A value
// of NULL counts as 0.
const ownSQL = `
    SELECT tableoid AS part, tenant_key, meter, CASE WHEN scale(value) > 20 THEN round(value, 20) ELSE coalesce(value, 0) END AS value,
           xact::text::numeric * 1e25 + cmin::text::numeric * 1e15
           + ('x' || encode(tidsend(ctid), 'hex'))::bit(48)::bigint AS recorded,
           value IS NULL AS is_null, at, dimensions, key FROM weir.usage WHERE `

// RowsSQL returns a query of a source's rows that meet a condition on xact. The column recorded orders them by
// transaction, statement and place in the table. A view shows no statements, so there the order of the scan decides.
func RowsSQL(source, condition string) string {
	if source == Own {
		return ownSQL + condition
	}
	return fmt.Sprintf(attachedSQL, Relation(source), condition)
}

// InWindowsSQL is whether a counted row belongs in a window. A large event doesn't, unless a person has billed it.
const InWindowsSQL = `(tenant_key, meter, at, value) NOT IN (
       SELECT tenant_key, meter, at, value FROM weir.large_events WHERE state <> 'billed')`

// WindowRowsSQL is RowsSQL without the rows for which InWindowsSQL is false.
func WindowRowsSQL(source, condition string) string {
	return `SELECT * FROM (` + RowsSQL(source, condition) + `) r WHERE ` + InWindowsSQL
}

var StateSQL = cursor.StateSQL(`'source_' || source`)

// Stopped says why the cursor of a source doesn't fit the server's transaction ids, or returns nil if it does.
func Stopped(source string, state cursor.State) error {
	switch state {
	case cursor.Copied:
		return &CopiedError{source}
	case cursor.Rewound:
		return errors.New("nothing is counted, since the server's transaction ids went backwards. Counting resumes once " +
			"they pass the last id that weir has counted; see docs/relay/tables.md")
	}
	return nil
}

// CountedSQL is the rows of the source $1 that its cursor has passed since it was attached.
const CountedSQL = `
                   pg_visible_in_snapshot(xact, (SELECT snapshot FROM weir.cursors WHERE source = $1))
               AND pg_visible_in_snapshot(xact, (SELECT since FROM weir.cursors WHERE source = $1)) IS NOT TRUE`
