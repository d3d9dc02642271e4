package attach

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	naive   = `CREATE TABLE calls (tenant_key text DEFAULT 't', value int DEFAULT 700, at timestamp DEFAULT now());`
	phoenix = `ALTER DATABASE THIS SET timezone = 'America/Phoenix';` // 7 hours behind UTC, all year
)

// Attaching asks for the zone of a timestamp unless its default names UTC.
func TestAsksForTheTimeZone(t *testing.T) {
	pgtest.Long(t)
	const byDefault = `ALTER TABLE calls ALTER at SET DEFAULT `
	for name, tt := range map[string]struct{ sql, zone, says string }{
		"in UTC":          {"", "", "with --time-zone"},
		"the database's":  {phoenix, "", "with --time-zone"},
		"the default's":   {byDefault + `(now() AT TIME ZONE 'Asia/Tokyo')`, "", "with --time-zone"},
		"default in UTC":  {phoenix + byDefault + `timezone('utc', now())`, "", ""},
		"told UTC":        {phoenix, "UTC", ""},
		"an abbreviation": {"", "CET", "write UTC, or a place"},
		"an offset":       {"", "+02", "write UTC, or a place"},
		"with a zone":     {phoenix + `ALTER TABLE calls ALTER at TYPE timestamptz`, "", ""},
		"with two":        {`ALTER TABLE calls ALTER at TYPE timestamptz`, "UTC", "leave out --time-zone"},
	} {
		t.Run(name, func(t *testing.T) {
			a := unattached(t, naive+tt.sql)
			_, err := With(t.Context(), fresh(t, a.db), "public.calls", Options{TimeZone: tt.zone})
			if (err == nil) != (tt.says == "") || !strings.Contains(fmt.Sprint(err), tt.says) {
				t.Errorf("want %q said, got %v", tt.says, err)
			}
		})
	}
}

// A cast takes the zone of the relay's session, which isn't the application's.
func TestAsksForTheZoneOfACast(t *testing.T) {
	a := unattached(t, naive+phoenix)
	for at, asks := range map[string]bool{
		"at::timestamptz":                   true,
		"coalesce(at, now())":               true,
		"at AT TIME ZONE 'America/Phoenix'": false,
		"to_timestamp(value)":               false,
	} {
		_, err := With(t.Context(), fresh(t, a.db), "public.calls", Options{Mapping: map[string]string{"at": at}})
		if asks != strings.Contains(fmt.Sprint(err), "Leave out the cast") || !asks && err != nil {
			t.Errorf("%s: got %v", at, err)
		}
	}
}

// With its zone, a row counts at the time when it was written. Repeating the command needs no zone.
func TestTimeZone(t *testing.T) {
	a := unattached(t, naive+`ALTER DATABASE THIS SET timezone = 'America/Los_Angeles'`)
	a.attach(Options{TimeZone: "America/Los_Angeles"})
	a.attach(Options{Mapping: map[string]string{"at": "at"}})
	a.exec(`SET LOCAL timezone = 'America/Los_Angeles'; INSERT INTO calls DEFAULT VALUES`)
	cutAll(t, a.db, "calls")
	a.is(`SELECT (now() - last_at < '1 minute' AND last_at < now())::text FROM weir.windows`, "true")
}

// Fresh rows that are hours off are reported. Late rows, backfills and rollups aren't.
func TestRowsThatAreHoursOff(t *testing.T) {
	pgtest.Long(t)
	in := func(zone string) string {
		return `BEGIN; SET LOCAL timezone = '` + zone + `'; INSERT INTO calls DEFAULT VALUES; COMMIT;`
	}
	at := func(sql string) string {
		return `BEGIN; SET LOCAL timezone = 'UTC'; INSERT INTO calls (at) SELECT ` + sql + `; COMMIT;`
	}
	late := at(`now() - interval '7 hours'`)
	for name, tt := range map[string]struct{ server, zone, writes, says string }{
		"the server's zone":  {phoenix, "UTC", in("America/Phoenix"), "7 hours before"},
		"converted twice":    {phoenix, "America/Phoenix", in("UTC"), "7 hours after"},
		"a session's, east":  {"", "", in("Asia/Kolkata"), "5.5 hours after"},
		"a session's, west":  {"", "", strings.Repeat(in("Pacific/Honolulu"), 3), "10 hours before"},
		"right":              {phoenix, "America/Phoenix", in("America/Phoenix"), ""},
		"a late row":         {"", "", late, ""},
		"late among others":  {phoenix, "UTC", in("UTC") + late + late + late, ""},
		"late by any amount": {"", "", strings.Repeat(at(`now() - interval '187 minutes'`), 3), ""},
		"late, with a zone":  {phoenix, "America/Phoenix", at(`now() - interval '14 hours'`), ""},
		"hour by hour":       {"", "", at(`now() - interval '9 hours'`) + at(`now() - interval '8 hours'`) + late, ""},
		"a backfill":         {phoenix, "UTC", at(`now() - n * interval '1 hour' FROM generate_series(7, 12) n`), ""},
		"a rollup":           {phoenix, "UTC", at(`date_trunc('minute', now()) - interval '7 hours'`), ""},
	} {
		t.Run(name, func(t *testing.T) {
			a := unattached(t, naive+tt.server)
			a.attach(Options{TimeZone: cmp.Or(tt.zone, "UTC")})
			a.exec(tt.writes)
			for range 2 { // uncounted, and counted
				warnings, err := report.ReadWarnings(t.Context(), fresh(t, a.db))
				warnings = slices.DeleteFunc(warnings, func(w report.Warning) bool { return w.Kind != "time_zone" })
				if err != nil || (len(warnings) == 0) != (tt.says == "") || !strings.Contains(fmt.Sprint(warnings), tt.says) {
					t.Errorf("want %q said, got %v, %v", tt.says, warnings, err)
				}
				cutAll(t, a.db, "calls")
			}
		})
	}
}
