package ingest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An event counts once for each meter that takes it, also if it comes again after meters were added.
func TestSeveralMeters(t *testing.T) {
	db := pgtest.Migrated(t)
	send := func(body string, routes ...Route) string {
		s := New(Defaults(), db.Pool(), oneToken, slog.New(slog.DiscardHandler))
		s.Meters = map[string]*Meter{"m": {ValueField: "all"}, "in": {ValueField: "in"}, "out": {ValueField: "out"}}
		s.Routes = routes
		return fmt.Sprint(post(t, start(t, s).URL, "application/json", body))
	}
	first := event("a", `,"data":{"all":3,"in":1,"out":2,"status":200}`)
	long := strings.Replace(event("b", `,"data":{"all":5,"in":4}`), `"s"`, `"`+strings.Repeat("s", 255)+`"`, 1)
	batch := "[" + first + "," + long + "," + event("c", `,"data":{"all":9}`) + "]"
	routes := []Route{{Meter: "in", Type: "m"}, {Meter: "out", Type: "m", Filter: []string{"status=200"}}}
	send(first)
	for range 2 {
		if got := send(batch, routes...); !strings.Contains(got, `[{"index":2,"id":"c","error":"meter in: data.in is missing`) {
			t.Error(got)
		}
	}
	if got := send(event("a", `,"data":{"all":7,"in":7}`), routes...); strings.Count(got, `"index"`) != 1 {
		t.Errorf("other content under the same id: %s", got)
	}
	if got, want := recorded(t, db), "t in 1 {}; t out 2 {}; t m 3 {}; t in 4 {}; t m 5 {}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFilters(t *testing.T) {
	e := &cloudEvent{Data: []byte(`{"status":200.0,"ok":true,"a":{"b":"x=y"},"none":null,"dimensions":{"model":"large"}}`)}
	for filter, want := range map[string]bool{
		"status=200": true, "status=500 status=200": true, "status=200 ok=false": false, "status!=200": false,
		"ok=true $.a.b=x=y": true, "none=": true, "missing!=": false, "model=large": true, "model!=a model!=large": false,
	} {
		if got, err := (Route{Filter: strings.Fields(filter)}).passes(e); got != want || err != nil {
			t.Errorf("%s: %t, %v", filter, got, err)
		}
	}
}
