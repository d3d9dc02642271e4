package monitor

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// The relay "old" started five hours ago, and was last seen an hour ago.
func TestDeadRelayIsMissedUntilItIsReplaced(t *testing.T) {
	db := pgtest.Migrated(t)
	for otherStarted, want := range map[string]int{
		"6 hours":     1,
		"299 minutes": 1,
		"62 minutes":  0, // a rolling deploy
		"1 minute":    0,
	} {
		db.Exec(t, `DELETE FROM weir.relays`)
		db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('old', '1', now() - interval '5 hours', now() - interval '1 hour', '{}'),
       ('other', '1', now() - $1::text::interval, now(), '{}')`, otherStarted)
		if f, err := ReadFleet(t.Context(), relaytest.Pool(t, db)); err != nil || len(f.Dead) != want {
			t.Errorf("the other started %s ago: got %v, %v; want %d", otherStarted, f.Dead, err, want)
		}
	}
}
