package count

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A maximum of 8 is billed, the settings change, and the tenant has 8 again.
func TestWhichChangesRestartAPeak(t *testing.T) {
	const rename = `UPDATE weir.meters SET exporter = 'other'`
	facts := func(rows string) string {
		return `; INSERT INTO weir.lane_facts SELECT lane, 'test', '', fact, value FROM (VALUES ` + rows + `) f (lane, fact, value)`
	}
	for name, tt := range map[string]struct{ change, billed string }{
		"a lane of which nothing is known": {rename, "8"},
		"another way to one account": {rename + facts(`('stripe', 'account', 'a'), ('other', 'account', 'a'),
			('stripe', 'url', 'direct'), ('other', 'url', 'proxy')`), "8"},
		"another account":  {rename + facts(`('stripe', 'account', 'a'), ('other', 'account', 'b')`), "16"},
		"another provider": {rename + facts(`('stripe', 'type', 'stripe'), ('other', 'type', 'metronome')`), "16"},
		"another receiver": {rename + facts(`('stripe', 'url', 'one'), ('other', 'url', 'two')`), "16"},
		"live mode":        {`UPDATE weir.meters SET mode = 'live'`, "16"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			play(t, db, everyAggregate, `INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'), ('t', '2199-01-01Z')`,
				"t max 8 2026-03-10T12:10:00Z", "= t max 03 8", tt.change, "t max 8 2026-03-11T12:10:00Z", "= t max 03 "+tt.billed)
		})
	}
}
