package bulk

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// hourly is a utility's download. Its lines end before the last column, unless they have a note.
const hourly = `Name,Ada
Account Number,17

TYPE,DATE,START TIME,END TIME,USAGE,UNITS,COST,NOTES
Electric usage,2026-03-01,00:00,00:59,0.52,kWh,$0.17
Electric usage,2026-03-01,01:00,01:59,0.4,kWh,$0.13,estimated
Electric usage,2026-03-01,13:00,13:59,1.25,kWh`

func download(columns ...string) Dialect {
	return Dialect{Zone: "America/Los_Angeles", IgnoreOthers: true, Columns: append(columns, "USAGE=value"),
		Tenant: "ada", Meters: []string{"kwh"}}
}

func TestHourlyDownload(t *testing.T) {
	want := []string{"ada 0.52 2026-03-01T08:00:00Z", "ada 0.4 2026-03-01T09:00:00Z", "ada 1.25 2026-03-01T21:00:00Z"}
	for name, input := range map[string]string{
		"as it is":          hourly,
		"through pandas":    strings.ReplaceAll(hourly, "2026-03-01", "2026-03-01 00:00:00"),
		"with AM and PM":    strings.NewReplacer(",00:00,", ",12:00 AM,", ",01:00,", ",1:00 AM,", ",13:00,", ",1:00 PM,").Replace(hourly),
		"the time in front": "START TIME,DATE,USAGE\n0:00,2026-03-01,0.52\n1:00,2026-03-01,0.4\n13:00:00,2026-03-01,1.25\n",
		"JSON": `{"DATE": "2026-03-01", "START TIME": "00:00", "USAGE": 0.52}
{"START TIME": "01:00", "DATE": "2026-03-01", "USAGE": 0.4}
{"DATE": "2026-03-01", "START TIME": "21:00Z", "USAGE": 1.25}`,
	} {
		if got, err := events(t, input, download("DATE=at", "START TIME=at")); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

// No hour is dated at midnight in silence, and a file that has only dates on purpose is read.
func TestIgnoredTimesOfDay(t *testing.T) {
	for _, date := range []string{"2026-03-01", "2026-03-01 00:00:00"} {
		_, err := events(t, strings.ReplaceAll(hourly, "2026-03-01", date), download("DATE=at"))
		if !errors.As(err, new(Doubt)) || !strings.Contains(err.Error(), "--column 'START TIME=at'") {
			t.Errorf("%s: want the flag for the time of day, got %v", date, err)
		}
	}
	told := download("DATE=at")
	told.Ignore = []string{"START TIME"}
	if got, err := events(t, hourly, told); err != nil || len(got) != 3 || got[2] != "ada 1.25 2026-03-01T08:00:00Z" {
		t.Errorf("with --ignore: got %q, %v", got, err)
	}
	for name, input := range map[string]string{
		"whole days":  "DATE,START TIME,USAGE\n2026-03-01,00:00,1\n2026-03-02,00:00,2\n",
		"durations":   "DATE,Time spent,Hours,USAGE\n2026-03-01,1:30,1:30,1\n2026-03-01,0:45,0:45,2\n",
		"whole times": "DATE,START TIME,USAGE\n2026-03-01 00:00,00:00,1\n2026-03-01 01:00,01:00,2\n",
		"Unix times":  "DATE,START TIME,USAGE\n1772355600,01:00,1\n1772359200,02:00,2\n",
	} {
		if got, err := events(t, input, download("DATE=at")); err != nil || len(got) != 2 || strings.Contains(got[0]+got[1], "line") {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestLinesThatLackAPart(t *testing.T) {
	const first = "DATE,START TIME,USAGE,COST,NOTES\n2026-03-01,00:00,1734,9\n"
	for name, line := range map[string]string{
		"the value":                "2026-03-01,01:00\n",
		"the time of day":          "2026-03-01,,1734\n",
		"the date":                 ",01:00,1734\n",
		"a date beside the time":   "2026-03-01 05:00,01:00,1734\n",
		"the end of the file":      "2026-03-01,01:00,17",
		"quotes around a comma":    "2026-03-01,01:00,1,734,9,note\n",
		"the end of a stray quote": "2026-03-01,01:00,1,\"9\n2026-03-01,02:00,1,9\"\n",
	} {
		got, err := events(t, first+line, download("DATE=at", "START TIME=at"))
		if err != nil || len(got) != 2 || got[0] != "ada 1734 2026-03-01T08:00:00Z" || !strings.HasPrefix(got[1], "line 3: ") {
			t.Errorf("without %s: want line 3 refused, got %q, %v", name, got, err)
		}
	}
}
