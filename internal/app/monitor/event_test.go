package monitor

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestEventOfTwoRelaysIsListedOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.events (at, kind, lane, text, by)
SELECT now() + seconds * interval '1 second', kind, lane, replace(text, '"', chr(96)), by
  FROM (VALUES (0, 'started', '', '"a" started.', 'a'), (1, 'started', '', '"b" started.', 'b'),
               (10, 'paused', 'eu', 'eu is down.', 'a'), (11, 'paused', 'us', 'us is down.', 'b'), (12, 'paused', 'eu', 'eu is down.', 'b'),
               (20, 'resumed', 'eu', 'eu is back after 8s.', 'b'), (22, 'resumed', 'eu', 'eu is back after 12s.', 'a'),
               (71, 'paused', 'eu', 'eu is down again.', 'a'), (73, 'paused', 'eu', 'eu is down again.', 'b'),
               (900, 'paused', 'us', 'us is down again.', 'a')) e (seconds, kind, lane, text, by)`)
	events, err := ReadEvents(t.Context(), db.Pool(), 6)
	var got []string
	for _, e := range events {
		got = append(got, e.Text)
	}
	want := []string{"us is down again.", "eu is down again.", "eu is back after 8s.", "us is down.", "eu is down.", "`b` started."}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// A restarted relay has another name. What it tells of a new outage is no echo of the one before.
func TestSecondOutageIsListedWhoeverTellsIt(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.events (at, kind, lane, text, by)
SELECT now() + seconds * interval '1 second', kind, 'eu', kind || ' by ' || by, by
  FROM (VALUES (0, 'paused', 'a'), (60, 'resumed', 'a'), (70, 'caught up', 'a'),
               (200, 'paused', 'b'), (250, 'resumed', 'b'), (260, 'caught up', 'b')) e (seconds, kind, by)`)
	events, err := ReadEvents(t.Context(), db.Pool(), 10)
	var got []string
	for _, e := range events {
		got = append(got, e.Text)
	}
	want := []string{"caught up by b", "resumed by b", "paused by b", "caught up by a", "resumed by a", "paused by a"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
