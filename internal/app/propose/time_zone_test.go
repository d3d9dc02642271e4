package propose

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/billing/follow"
)

// The zone comes from evidence. Without any, it is a question.
func TestZoneOfTheTimes(t *testing.T) {
	const (
		row   = `INSERT INTO calls VALUES (1, 5, `
		tokyo = "Asia/Tokyo"
	)
	app := newApplication(t)
	for name, c := range map[string]struct {
		column, more, server, want string
		guessed                    bool
	}{
		"it has one":          {column: "timestamptz"},
		"no evidence":         {column: "timestamp DEFAULT localtimestamp", want: "UTC", guessed: true},
		"the server's":        {column: "timestamp", server: tokyo, want: tokyo, guessed: true},
		"its default":         {column: "timestamp DEFAULT (now() AT TIME ZONE 'Asia/Tokyo')", want: tokyo},
		"Django":              {column: "timestamp", more: `CREATE TABLE django_migrations (id int)`, server: tokyo, want: "UTC"},
		"a new row in UTC":    {column: "timestamp", more: row + `timezone('UTC', now()))`, server: tokyo, want: "UTC"},
		"a new local row":     {column: "timestamp", more: row + `timezone('Asia/Tokyo', now()))`, server: tokyo, want: tokyo},
		"a row of a stranger": {column: "timestamp", more: row + `timezone('America/Lima', now()))`, want: "UTC", guessed: true},
	} {
		t.Run(name, func(t *testing.T) {
			zone := "UTC"
			if c.server != "" {
				zone = c.server
			}
			app.Exec(t, `ALTER DATABASE `+app.Name()+` SET timezone = '`+zone+`'`)
			app.create(t, `CREATE TABLE calls (team_id int, tokens int, created_at `+c.column+`);`+c.more)
			p := app.propose(t, Answers{Table: "calls"}, Site{})
			if p.Followed.TimeZone != c.want || p.GuessesZone() != c.guessed {
				t.Errorf("got the zone %q, and the questions %+v", p.Followed.TimeZone, p.Unsure)
			}
		})
	}
}

func TestZoneOfADay(t *testing.T) {
	app := newApplication(t)
	app.create(t, dailyUsage)
	if p := app.propose(t, Answers{TimeZone: "Asia/Tokyo"}, Site{}); p.Followed.TimeZone != "Asia/Tokyo" || p.GuessesZone() {
		t.Errorf("got %+v", p)
	}
	followed := Site{Followed: map[string]follow.Table{"daily_usage": {Rows: "counters", Day: "day"}}}
	if p := app.propose(t, Answers{}, followed); p.TimeZone != "" || p.GuessesZone() {
		t.Errorf("a followed table gets %+v", p)
	}
	last := func(q Question) (int, bool) { return len(q.Options) - 1, q.About == aboutZone }
	if _, err := New(t.Context(), app.pool, Answers{}, Site{Ask: last}); !errors.Is(err, ErrZoneUnknown) {
		t.Errorf("for another zone, got %v", err)
	}
}
