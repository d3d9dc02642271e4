package replication

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The stream also reports a commit that changes no published table, as one of raw usage.
func TestAdvanceIsReportedForAnyCommit(t *testing.T) {
	r := setUp(t)
	var reported atomic.Uint64
	r.config.OnAdvance = func() { reported.Store(uint64(r.stream.Status().Received)) }
	r.exec(`CREATE TABLE public.unpublished (n int)`)
	r.start().streaming()
	var inserted uint64
	const insert = `INSERT INTO public.unpublished VALUES (1) RETURNING (pg_current_wal_insert_lsn() - '0/0')::bigint`
	if err := r.pool.QueryRow(t.Context(), insert).Scan(&inserted); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, time.Minute, func() bool { return reported.Load() > inserted })
}
