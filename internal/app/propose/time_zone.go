package propose

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/action"
)

// aboutZone is the subject of the question for the zone.
const aboutZone = "time_zone"

// findZone fills in TimeZone if the table's times have no zone. It goes by the evidence, or else asks.
func (p *Proposal) findZone(ctx context.Context, c catalog) error {
	p.atLacksZone = c.lacksZone(ctx, p.table, p.At)
	zoneless := p.Day
	for _, sql := range []string{p.At, p.Until, p.PeriodStart, p.PeriodEnd} {
		if zoneless == "" && c.lacksZone(ctx, p.table, sql) {
			zoneless = sql
		}
	}
	if zoneless == "" || p.TimeZone != "" {
		return nil
	}
	if p.site.keepsZone(p.table) {
		p.TimeZone = p.site.Followed[p.entryName()].TimeZone
		return nil
	}
	var server string
	if err := c.read(ctx, serverZoneSQL, &server); err != nil {
		return err
	}
	candidates := slices.Compact([]string{cmp.Or(zoneName(server), "UTC"), "UTC"})
	if zone, evidence := c.provenZone(ctx, p.table.column(zoneless), candidates); zone != "" {
		p.TimeZone = zone
		p.Note("%s has no time zone. weir reads it as %s, because %s. If that is wrong, give --time-zone.",
			zoneless, zone, evidence)
		return nil
	}

	q := Question{About: aboutZone, Text: "In which time zone does your application write " + zoneless + "?"}
	for _, zone := range candidates {
		q.Options = append(q.Options, option(Answers{TimeZone: zone}, "it is the date or time in "+zone))
	}
	q.Options = append(q.Options, Option{Flags: "--time-zone PLACE", Text: "in another one, such as America/Los_Angeles"})
	chosen := p.decide(q)
	if chosen == len(candidates) {
		return ErrZoneUnknown
	}
	p.TimeZone = candidates[chosen]
	return nil
}

// ErrZoneUnknown says that only a person knows the zone of the table's times.
var ErrZoneUnknown = action.Inputf("the table's dates or times have no zone, and a wrong guess would bill usage hours " +
	"early or late: add the zone in which your application writes them, as in --time-zone UTC or " +
	"--time-zone America/Los_Angeles")

// GuessesZone reports whether TimeZone rests on neither evidence nor an answer.
func (p *Proposal) GuessesZone() bool {
	return slices.ContainsFunc(p.Unsure, func(q Question) bool { return q.About == aboutZone })
}

// keepsZone reports whether the table is set up already, and so has its zone. A conversion needs it again.
func (s Site) keepsZone(t *table) bool {
	return s.hasTable(t) && !slices.Contains(s.Attached, t.SQL)
}

// lacksZone reports whether a column or SQL is a date, or a timestamp without a zone. Follow reports SQL that fails.
func (c catalog) lacksZone(ctx context.Context, t *table, sql string) (lacks bool) {
	if col := t.column(sql); col != nil {
		return col.Kind == "date" || col.Kind == "timestamp"
	}
	const query = "SELECT pg_typeof((SELECT (%s\n) FROM %s LIMIT 0)) IN ('date'::regtype, 'timestamp'::regtype)"
	return sql != "" && c.read(ctx, fmt.Sprintf(query, sql, t.SQL), &lacks) == nil && lacks
}

// serverZoneSQL returns the zone that a session begins with. weir's sessions then set their own.
const serverZoneSQL = `SELECT reset_val FROM pg_settings WHERE name = 'TimeZone'`

const defaultSQL = `
SELECT coalesce(min(pg_get_expr(adbin, adrelid)), '')
  FROM pg_attrdef
  JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)
 WHERE adrelid = $1::text::regclass AND attname = $2::text::name`

var (
	zoneOfDefault = regexp.MustCompile(`(?i)time ?zone ?\(?'([^']+)'`)
	utcName       = regexp.MustCompile(`(?i)^(etc/)?((utc|uct|gmt)[-+]?0?|universal|zulu|greenwich)$`)
	placeName     = regexp.MustCompile(`^\w+/.+$`)
)

// zoneName returns a zone of Postgres as time_zone takes it, or "" for an offset or an abbreviation.
func zoneName(zone string) string {
	if utcName.MatchString(zone) {
		return "UTC"
	}
	return placeName.FindString(zone)
}

// provenZone returns the zone in which a column is written, and what shows that. Without evidence it returns nothing.
func (c catalog) provenZone(ctx context.Context, col *column, candidates []string) (zone, evidence string) {
	if col == nil {
		return "", ""
	}
	var filled string
	if c.query(ctx, query{sql: defaultSQL, args: []any{col.table.SQL, col.Name}}, &filled) == nil {
		if named := zoneOfDefault.FindStringSubmatch(filled); named != nil {
			return zoneName(named[1]), "the column's default uses that zone"
		}
	}
	if col.Kind != "timestamp" {
		return "", ""
	}
	if cmp.Or(c.table("ar_internal_metadata"), c.table("_prisma_migrations"), c.table("django_migrations")) != nil {
		return "UTC", "Rails, Django and Prisma write UTC, whatever the server's zone is"
	}
	// An old row can be hours off by chance, so only a row of the last minutes shows a zone.
	const newest = `
SELECT ARRAY(SELECT zone
               FROM unnest($1::text[]) zone, (SELECT max(%s) FROM %s) newest (at)
              WHERE at AT TIME ZONE zone BETWEEN now() - interval '2 minutes' AND clock_timestamp() + interval '10 seconds')`
	var fitting []string
	err := c.query(ctx, query{sql: fmt.Sprintf(newest, col.SQL, col.table.SQL), args: []any{candidates}}, &fitting)
	if err != nil || len(fitting) != 1 { // in winter, London fits as well as UTC
		return "", ""
	}
	return fitting[0], "the newest row has the current time in that zone"
}
