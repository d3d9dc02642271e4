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

// filledInUTCSQL reports whether the default of the column $2, in quotes or not, of the table $1 names UTC. The server's
// zone proves nothing, since each session of the application may set another.
const filledInUTCSQL = `
SELECT EXISTS (SELECT FROM pg_attribute
                 JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
                WHERE attrelid = to_regclass($1) AND $2::text IN (attname::text, '"' || attname || '"')
                  AND pg_get_expr(adbin, adrelid) ~* '''(etc/)?(utc|gmt)''')`

// zoned returns the SQL of the column at with a time zone. It asks for the zone if the table's times
// have none, unless their default names UTC: they would be billed hours early or late.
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
	inUTC, err := fetch.Value[bool](ctx, t.db, "look for the time zone of "+t.name, filledInUTCSQL, t.name, at)
	if err == nil && !inUTC {
		return fmt.Errorf("the time %s is a timestamp without a zone: name the zone in which your "+
			"application writes it with --time-zone, also if that is UTC", at)
	}
	return err
}
