package propose

import (
	"slices"
	"strings"
	"testing"
)

func TestMaxValueLeavesRoomForTheUsualRows(t *testing.T) {
	app := newApplication(t)
	app.create(t, `CREATE TABLE calls (team_id int, tokens bigint, created_at timestamptz)`)
	for _, tt := range []struct {
		values, want string
		noted        bool
	}{
		{values: "{}"},
		{values: "{0,NULL}"},
		{values: "{300,1200,-4000}", want: "1000000"},
		{values: "{3,5,8,120000}", want: "100000000"},
		{values: "{300,1200,4000,1800000000000}", want: "1000000", noted: true},
	} {
		app.Exec(t, `TRUNCATE calls; INSERT INTO calls SELECT 1, unnest('`+tt.values+`'::bigint[]), now()`)
		meter := Meter{"tokens", "tokens"}
		p := app.propose(t, Answers{Table: "calls", Meters: []Meter{meter}}, Site{})
		got := p.maxValue(t.Context(), meter)
		noted := slices.ContainsFunc(p.Notes, func(note string) bool { return strings.Contains(note, "1,800,000,000,000") })
		if got != tt.want || noted != tt.noted {
			t.Errorf("%s: got %q with the notes %q, want %q", tt.values, got, p.Notes, tt.want)
		}
	}
}
