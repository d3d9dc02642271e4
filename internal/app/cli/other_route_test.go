package cli

import (
	"os"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestStreamCannotChangeUnderItemsThatAnEarlierReleaseHasTried(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		batch         int // as the last relay has reported it
		before, after string
	}{
		"to the stream":   {batch: 1, before: "auto", after: "true"},
		"to single calls": {batch: 100, before: "true", after: "auto"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, "")
			stream := func(value string) {
				must(os.WriteFile(d.file, []byte("lanes: {stripe: {stripe: {stream: "+value+"}}}"), 0o600))
			}
			d.subscribe(0, "c", "flexible", "tokens")
			d.enqueueTokens(time.Hour, "c", 1000)
			d.sandbox.SetTime(time.Now())
			stream(tt.before)
			d.run("run", "--once").wants(exitOK, "accepted=1")
			d.db.Exec(t, `
				SET LOCAL session_replication_role = replica;
				UPDATE weir.deliveries SET state = 'pending', from_state = 'leased', accepted_at = NULL, streamed = NULL;
				DELETE FROM weir.reports`) // as 0.11.0 leaves an item whose response was lost
			d.db.Exec(t, `INSERT INTO weir.reports (started_at, owner, report)
				VALUES (now(), 'old', json_build_object('lanes', json_build_object('stripe', json_build_object('batch', $1::int))))`, tt.batch)

			stream(tt.after)
			d.run("run", "--once").wants(exitFailed, "lane stripe has 1 item", "set lanes.stripe.stripe.stream to "+tt.before)
			stream(tt.before)
			d.db.Exec(t, retrySQL)
			d.run("run", "--once").wants(exitOK, "accepted=1")
			stream(tt.after)
			d.run("run", "--once").wants(exitOK)
			d.invoiced("c[{1000}]")
		})
	}
}
