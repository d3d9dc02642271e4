package replication

import (
	"errors"
	"testing"
	"time"
)

// A slot that retains too much is dropped, and created again after a pause.
func TestRetainedWALLimit(t *testing.T) {
	r := setUp(t)
	r.positions.manual = true // so the slot never moves
	r.config.DB = r.pool
	r.config.MaxRetainedWAL = 4 << 20
	r.config.RetainedPause = time.Hour // so the test can't miss the pause
	r.start().streaming()
	r.exec(`CREATE TABLE ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)`)
	r.await(Stopped)
	if reason := r.stream.Status().Reason; reason == "" {
		t.Error("sweeping without a reason")
	}
	r.eventually(func() error {
		if r.slot().Exists {
			return errors.New("the slot is still there")
		}
		return nil
	})
	r.stop()
	r.stream.config.RetainedPause = time.Millisecond
	r.run().streaming()
	s := r.stream.Status()
	if s.Recreations[ReasonRetainedWAL] != 1 || r.positions.resets() != 2 {
		t.Errorf("recreations %v, resets %d: want one for what it retained, 2", s.Recreations, r.positions.resets())
	}
	r.insert("stripe", "a", 1)
	r.counted()
	r.stop()
}

// Where nothing can be streamed, a slot that retains too much goes all the same.
func TestRetainedWALLimitWithoutAPublication(t *testing.T) {
	r := setUp(t).start().streaming()
	r.stop()
	r.exec(`DROP PUBLICATION weir`)
	r.exec(`CREATE TABLE ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)`)
	r.config.DB, r.config.MaxRetainedWAL = r.pool, 4<<20
	r.start()
	demandPermanent(t, r.result(), "weir migrate up")
	if slot := r.slot(); slot.Exists {
		t.Errorf("the slot is still there and retains %d bytes", slot.RetainedBytes)
	}
}
