package migrations

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// publishSQL creates the publication that the relay reads, or restores it if somebody has changed it. It has only what it
// takes to wake a lane and to keep the counts. Additional tables and columns stay.
const publishSQL = `
DO $$
DECLARE
    wanted record;
    found  boolean := EXISTS (SELECT FROM pg_publication WHERE pubname = 'weir');
BEGIN
    IF NOT found THEN
        CREATE PUBLICATION weir;
    ELSIF NOT (SELECT pubinsert AND pubupdate AND pubdelete AND pubtruncate FROM pg_publication WHERE pubname = 'weir') THEN
        ALTER PUBLICATION weir SET (publish = 'insert, update, delete, truncate');
    END IF;
    FOR wanted IN
        SELECT w.name, w.columns, t.tablename IS NOT NULL AS there
          FROM (VALUES ('deliveries', '{id,exporter,state,from_state,next_attempt_at,lease_expires_at}'::name[]),
                       ('removals', '{id,removed}')) w (name, columns)
          JOIN pg_class c ON c.relname = w.name AND c.relnamespace = 'weir'::regnamespace
          LEFT JOIN pg_publication_tables t ON t.pubname = 'weir' AND t.schemaname = 'weir' AND t.tablename = w.name
         WHERE t.tablename IS NULL OR t.rowfilter IS NOT NULL OR NOT t.attnames @> w.columns
    LOOP
        IF wanted.there THEN
            EXECUTE format('ALTER PUBLICATION weir DROP TABLE weir.%I', wanted.name);
        END IF;
        EXECUTE format('ALTER PUBLICATION weir ADD TABLE weir.%I (%s)', wanted.name, array_to_string(wanted.columns, ', '));
    END LOOP;
END
$$`

const publishedSQL = `
SELECT EXISTS (SELECT FROM pg_publication WHERE pubname = $1 AND pubinsert AND pubupdate AND pubdelete AND pubtruncate)
   AND EXISTS (SELECT FROM pg_publication_tables
                WHERE pubname = $1 AND schemaname = 'weir' AND tablename = 'deliveries' AND rowfilter IS NULL
                  AND attnames @> '{id,exporter,state,from_state,next_attempt_at,lease_expires_at}'::name[])
   AND EXISTS (SELECT FROM pg_publication_tables
                WHERE pubname = $1 AND schemaname = 'weir' AND tablename = 'removals' AND rowfilter IS NULL AND 'removed' = ANY (attnames))`

// Published reports whether the publication name has everything that a relay reads.
func Published(ctx context.Context, db Queryer, name string) (yes bool, err error) {
	return fetch.Value[bool](ctx, db, "check publication "+name, publishedSQL, name)
}

// The publication still refers to the table if that, or its schema, was renamed.
const renamedSQL = `
SELECT coalesce(min(CASE WHEN to_regnamespace('weir') IS NULL THEN format('ALTER SCHEMA %I RENAME TO weir', n.nspname)
                         WHEN n.nspname <> 'weir' THEN format('ALTER TABLE %I.%I SET SCHEMA weir', n.nspname, c.relname)
                         ELSE format('ALTER TABLE weir.%I RENAME TO deliveries', c.relname) END), '')
  FROM pg_publication p
  JOIN pg_publication_rel r ON r.prpubid = p.oid
  JOIN pg_class c ON c.oid = r.prrelid
  JOIN pg_namespace n ON n.oid = c.relnamespace
 WHERE p.pubname = 'weir' AND to_regclass('weir.deliveries') IS NULL
   AND EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attname = 'lease_token')`

// Renamed returns the statement that gives the schema, or its table of deliveries, its old name back; "" if it still
// has it, or never existed.
func Renamed(ctx context.Context, db Queryer) (fix string, err error) {
	return fetch.Value[string](ctx, db, "look for a renamed schema", renamedSQL)
}

// refuseRenamed returns an error if the schema was renamed: a second one must not be created beside the one that has
// the items.
func refuseRenamed(ctx context.Context, db Queryer) error {
	fix, err := Renamed(ctx, db)
	if fix != "" {
		return fmt.Errorf("somebody has renamed or moved weir's tables. Undo that with: %s", fix)
	}
	return err
}
