package attach

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// knownZoneSQL takes UTC and the zones that are named after a place. AT TIME ZONE would read CET or
// PST without summer time, and +02 as west of Greenwich.
const knownZoneSQL = `
SELECT EXISTS (SELECT FROM pg_timezone_names WHERE lower(name) = lower($1) AND (name ~ '/' OR name = 'UTC'))`

// doubtSQL says why the times of the table $1 may not be in UTC, or returns no reason. $2 is the
// column that has them, in quotes or not. weir's sessions set their own zone: reset_val is the one
// that they begin with.
const doubtSQL = `
WITH filled AS (
    SELECT pg_get_expr(adbin, adrelid) AS expression
      FROM pg_attribute
      JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
     WHERE attrelid = to_regclass($1) AND $2::text IN (attname::text, '"' || attname || '"')
), zones (zone, whose) AS (
    SELECT reset_val, 'this database' FROM pg_settings WHERE name = 'TimeZone'
     UNION ALL
    SELECT substr(setting, 10), CASE setrole WHEN 0 THEN 'this database' ELSE 'the role ' || setrole::regrole END
      FROM pg_db_role_setting, unnest(setconfig) setting
     WHERE setting ILIKE 'timezone=%'
       AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
       AND CASE setrole WHEN 0 THEN true ELSE has_any_column_privilege(setrole, to_regclass($1), 'INSERT') END
)
SELECT CASE WHEN EXISTS (SELECT FROM filled WHERE expression ~* '''(etc/)?(utc|gmt)''') THEN '' ELSE coalesce(
       (SELECT 'its default is ' || expression FROM filled WHERE expression ~* 'time ?zone ?\(?'''),
       (SELECT format('the time zone of %s is %s', whose, zone)
          FROM zones
         WHERE zone !~* '^(etc/)?((utc|uct|gmt)[-+]?0?|universal|zulu|greenwich)$'
         LIMIT 1), '') END`

// zoned returns the SQL of the column at with a time zone. It asks for the zone if the table's times
// have none, and may not be in UTC: they would be billed hours early or late.
func (t table) zoned(ctx context.Context, at string, hasZone bool, o Options) (_ string, err error) {
	switch {
	case o.TimeZone != "" && hasZone:
		err = fmt.Errorf("the time %s has a zone already: leave out --time-zone", at)
	case o.TimeZone != "":
		var known bool
		known, err = fetch.Value[bool](ctx, t.db, "look up the time zone", knownZoneSQL, o.TimeZone)
		if err == nil && !known {
			err = fmt.Errorf("--time-zone %s: write UTC, or a place such as America/Los_Angeles", o.TimeZone)
		}
	case slices.Contains(t.attached, o.Source) && o.Since.IsZero(): // the view stays, and nothing uses this SQL
	case hasZone:
		err = t.checkCast(ctx, at)
	default:
		err = t.checkUTC(ctx, at)
	}
	if hasZone {
		return at, err
	}
	return at + " AT TIME ZONE " + quoted(cmp.Or(o.TimeZone, "UTC")), err
}

// castColumn matches a column that gets its zone from the session, as a plan shows it.
var castColumn = regexp.MustCompile(`\((?:[^()"]+\.)?("[^"]+"|[\pL\d_]+)\)::timestamp(?:\(\d\))? with time zone`)

// checkCast refuses SQL that casts a timestamp without a zone to one with a zone, where UTC is doubtful. Relays would
// read it as UTC, whatever the application's zone is.
func (t table) checkCast(ctx context.Context, at string) error {
	plan, err := fetch.Values[string](ctx, t.db, "at", "EXPLAIN (VERBOSE) SELECT "+at+" FROM "+t.name)
	if err != nil {
		return err
	}
	own, err := t.types(ctx)
	if err != nil {
		return err
	}
	for _, cast := range castColumn.FindAllStringSubmatch(strings.Join(plan, "\n"), -1) {
		if own[strings.Trim(cast[1], `"`)] != pgtype.TimestampOID {
			continue
		}
		if err := t.checkUTC(ctx, cast[1]); err != nil {
			return fmt.Errorf("%w. Leave out the cast, or write %s AT TIME ZONE '…' in its place", err, cast[1])
		}
	}
	return nil
}

func (t table) checkUTC(ctx context.Context, at string) error {
	doubt, err := fetch.Value[string](ctx, t.db, "look for the time zone of "+t.name, doubtSQL, t.name, at)
	if doubt != "" {
		return fmt.Errorf("the time %s is a timestamp without a zone, and %s: name the zone in which your "+
			"application writes it with --time-zone, also if that is UTC", at, doubt)
	}
	return err
}
