package relay

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Most items have one key, which the provider takes one at a time: the others don't wait for them, and they
// themselves are not claimed over and over.
func TestBusyKey(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch, p.limits.Concurrency = 1, 4
	tick := make(chan struct{})
	others := make(chan struct{}) // closed when they are done
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	// The provider takes about two milliseconds. Where the machine is slower than that, nothing of the busy key piles
	// up, and the others have nothing to pass. So its last hundred have to wait for them.
	go func() {
		beat := time.NewTicker(2 * time.Millisecond)
		defer beat.Stop()
		for n := 1; ; n++ {
			if n > 800 {
				select {
				case <-others:
				case <-done:
					return
				}
			}
			select {
			case <-beat.C:
			case <-done:
				return
			}
			select {
			case tick <- struct{}{}:
			case <-done:
				return
			}
		}
	}()
	p.during = func(_ context.Context, items []machine.Item) {
		if items[0].TenantKey == "whale" {
			<-tick
		}
	}
	r := start(t, db.URL(), keyedProvider{p}, nil)
	r.streams(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT CASE WHEN g % 10 = 0 THEN 'minnow' || g ELSE 'whale' END, g::text, 'test', '1', '{}' FROM generate_series(1, 1000) g`)
	pgtest.Eventually(t, patience, func() error {
		var left, ahead int
		err := db.Pool().QueryRow(t.Context(), `
			SELECT count(*) FILTER (WHERE open AND tenant_key <> 'whale'), count(*) FILTER (WHERE open AND tenant_key = 'whale')
			  FROM weir.deliveries JOIN weir.outbox USING (id)`).Scan(&left, &ahead)
		if err == nil && left > 0 {
			err = fmt.Errorf("%d others wait, with %d of the busy key", left, ahead)
		}
		if err == nil && ahead < 100 {
			t.Errorf("the others waited until %d of the busy key were left", ahead)
		}
		return err
	})
	close(others)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1000})
	lane := r.lanes[0].observers.metrics
	if claims := testutil.ToFloat64(lane.woken) + testutil.ToFloat64(lane.swept); claims > 8000 {
		t.Errorf("want few claims an item, got %v for 1000", claims)
	} else {
		t.Logf("%v claims for 1000 items", claims)
	}
	if times, _ := p.most(); times != 1 {
		t.Errorf("an item was sent %d times", times)
	}
}
