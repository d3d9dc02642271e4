package follow

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const zonelessColumns = `ALTER TABLE jobs ADD local timestamp DEFAULT localtimestamp, ADD day date;`

// A new table says in which zone its times are, if a bill depends on that.
func TestZonelessTimesNeedAZone(t *testing.T) {
	a := newApp(t, plain+zonelessColumns)
	const sum = `, meters: {sum: {value: n}}`
	for entry, asks := range map[string]string{
		`at: local` + sum:                                           `"at"`,
		`at: day` + sum:                                             `"at"`,
		`at: "local::timestamptz"` + sum:                            `"at"`,
		`at: "coalesce(at, local)"` + sum:                           `"at"`,
		`at: SELECT max(j.local) FROM public.jobs j` + sum:          `"at"`,
		`at: at, until: local, meters: {time_weighted: {value: n}}`: `"until"`,
		`rows: counters, day: day` + sum:                            "its day or period",
		`rows: counters, period_start: at, period_end: local` + sum: "its day or period",

		`at: local, time_zone: UTC` + sum:                           "",
		`at: local AT TIME ZONE 'Asia/Tokyo'` + sum:                 "",
		`at: to_timestamp(n), where: day < '2030-01-01'` + sum:      "",
		`at: at, until: ended, meters: {time_weighted: {value: n}}`: "",
		`rows: counters` + sum:                                      "",
	} {
		a.set("tenant: account, " + entry)
		_, err := a.settings.Apply(t.Context(), a.owner, true, time.Second)
		if (err == nil) != (asks == "") || err != nil && !strings.Contains(err.Error(), "jobs: "+asks+" reads a date") {
			t.Errorf("%s: got %v, want a question about %s", entry, err, asks)
		}
		_, err = Settings{Tables: map[string]Table{}}.Apply(t.Context(), a.owner, true, time.Second)
		a.must(err)
	}
}

// Settings without time_zone change nothing for a table that is followed, also after a rename.
func TestFollowedTableKeepsItsZone(t *testing.T) {
	a := newApp(t, plain+zonelessColumns)
	const entry = `tenant: account, meters: {sum: {value: n}}, at: `
	for _, zone := range []string{"UTC", "Asia/Tokyo"} {
		a.follow(entry + "local, time_zone: " + zone)
		a.set(entry + "local")
		applied, err := a.settings.Apply(t.Context(), a.owner, false, time.Second)
		a.must(err)
		differences, err := a.settings.Differences(t.Context(), a.owner)
		a.must(err)
		if len(applied)+len(differences) > 0 {
			t.Errorf("%s: applied %q, and %q differ", zone, applied, differences)
		}
	}
	a.exec(`ALTER TABLE jobs RENAME local TO made`)
	a.follow(entry + "made")
	a.exec(`SET timezone = 'Asia/Tokyo'; INSERT INTO jobs (id, n) VALUES (1, 5)`)
	a.is(`SELECT (at BETWEEN now() - interval '1 minute' AND now())::text FROM weir.usage`, "true")
}

// The zone that is stored for a timestamptz is no answer for another column.
func TestChangeToAZonelessTimeNeedsAZone(t *testing.T) {
	a := newApp(t, plain+zonelessColumns)
	a.follow(events)
	a.set(strings.Replace(events, "at: at", "at: local", 1))
	if _, err := a.settings.Apply(t.Context(), a.owner, true, time.Second); !strings.Contains(fmt.Sprint(err), "time_zone: UTC") {
		t.Errorf("got %v", err)
	}
}
