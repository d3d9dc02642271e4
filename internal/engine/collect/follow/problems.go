package follow

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/problem"
)

// MigrateUp is the fix for a database that differs from the settings.
const MigrateUp = "run `weir migrate up` with these settings, as the tables' owner"

// Problems returns why usage of followed tables isn't billed.
func (s Settings) Problems(ctx context.Context, db fetch.DB) (all []problem.Case, _ error) {
	backlogs, err := s.Backlogs(ctx, db)
	for _, b := range backlogs {
		all = append(all, b.Problem())
	}
	return all, err
}

const differencesSQL = `
SELECT format('usage.tables.%s.meters.%s', source, meter)
  FROM weir.followed_meters
 WHERE $1::text::jsonb ? 'tables'
   AND mapping IS DISTINCT FROM jsonb_build_object('zone', mapping -> 'zone') || ($1::jsonb #> ARRAY['tables', source, meter])
 UNION
SELECT format('usage.tables.%s, whose column %I is gone', source, name)
  FROM weir.followed_meters JOIN pg_class c ON c.oid = relation, jsonb_object_keys(columns) name
 WHERE relname = (parse_ident(mapping ->> 'table'))[2]
   AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attname = name)
 UNION
SELECT 'usage.customers_query' WHERE $1::jsonb ->> 'customers' <> concat((SELECT query FROM weir.customers_query))
 ORDER BY 1`

// Differences names the settings that the database has in another version. That is no problem for a relay, which may
// be older than the latest deployment.
func (s Settings) Differences(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "compare the settings", differencesSQL, s.document())
}

const unfedSQL = `
SELECT name
  FROM unnest($1::text[]) name
 WHERE CASE WHEN name IN (SELECT meter FROM weir.followed_meters) THEN false
            WHEN EXISTS (SELECT FROM pg_views WHERE schemaname = 'weir' AND starts_with(viewname, 'source_')
                                                AND strpos(definition, quote_literal(name)) > 0) THEN false
            ELSE (SELECT true FROM weir.windows WHERE meter = name LIMIT 1) IS NULL END`

// Unfed returns the meters that no table feeds, and that have had no other usage.
func (s Settings) Unfed(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for the meters' sources", unfedSQL, slices.Sorted(maps.Keys(s.Meters)))
}
