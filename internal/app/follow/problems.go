package follow

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/health"
)

// MigrateUp is the fix for a database that differs from the settings.
const MigrateUp = "run `weir migrate up` with these settings, as the tables' owner"

// unrecordedSQL gives a backfill an hour.
const unrecordedSQL = `
SELECT format('%s lacks weir''s triggers, or has had them disabled', mapping ->> 'table')
  FROM weir.followed_meters m WHERE NOT weir.is_followed(m)
 UNION
SELECT format('weir hasn''t read the existing rows of %s', mapping ->> 'table')
  FROM weir.followed_meters WHERE unread IS NOT NULL AND (trusted_at > now() - interval '1 hour') IS NOT TRUE
 UNION
SELECT format('the database lacks usage.tables.%s.meters.%s', key, name)
  FROM jsonb_each($1::text::jsonb -> 'tables'), jsonb_object_keys(value) name
 WHERE (key, name) NOT IN (SELECT source, meter FROM weir.followed_meters)
 ORDER BY 1`

// Problems returns why usage of followed tables isn't billed.
func (s Settings) Problems(ctx context.Context, db fetch.DB) (all []health.Problem, _ error) {
	causes, unread := fetch.Values[string](ctx, db, "check the triggers", unrecordedSQL, s.document())
	for _, cause := range causes {
		all = append(all, health.New("tables.unrecorded", health.Bad, MigrateUp, "%s, so usage may be unbilled", cause))
	}
	waiting, err := ReadWaiting(ctx, db)
	for _, w := range waiting {
		p := health.New("tables."+w.Reason, health.Bad, w.fix(), "%s", w.Words())
		p.Subject = health.Subject{Tenant: w.Tenant, Meter: w.Meter}
		p.Amount = w.Amount
		p.Unbilled = true
		if w.Tenant != "" {
			p.Text += ". That includes " + p.Whose()
		}
		all = append(all, p)
	}
	return all, errors.Join(unread, err)
}

const differencesSQL = `
SELECT format('usage.tables.%s.meters.%s', source, meter)
  FROM weir.followed_meters
 WHERE $1::text::jsonb ? 'tables' AND mapping IS DISTINCT FROM $1::jsonb #> ARRAY['tables', source, meter]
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
