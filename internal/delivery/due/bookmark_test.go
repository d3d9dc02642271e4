package due

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// Beside an old snapshot, the next check of a bookmark may be minutes away. The lag doesn't wait for it after the
// sequence was set back.
func TestMoveNoticesASequenceThatWasSetBack(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SELECT setval('weir.outbox_id_seq', 10000)`)
	lanes, l := newTestLane(relaytest.Pool(t, db), machine.BestEffort)
	ctx, stop := context.WithCancel(t.Context())
	var moving sync.WaitGroup
	defer moving.Wait()
	defer stop()
	moving.Go(func() { job.Run(ctx, l.config.Log, l.movingBookmark()) })
	survey := func() machine.Survey {
		seen, err := l.config.Store.Survey(ctx, []string{"stripe"})
		if err != nil {
			t.Fatal(err)
		}
		return seen
	}
	pgtest.Eventually(t, time.Minute, func() bool { return survey().OpenFrom["stripe"] > 10000 })

	db.Exec(t, `SELECT setval('weir.outbox_id_seq', 5)`)
	ids := enqueue(t, db.Pool(), "", 1)
	l.Found(ids)
	lanes.moveUsedBookmarks()
	pgtest.Eventually(t, time.Minute, func() bool { return survey().First["stripe"] == ids[0] })
}
