package machine

import (
	"context"
	"testing"
	"time"
)

func TestRelaysTakeTurnsToScan(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	var changes int64
	scan := Scan{Kind: "a", Least: 12 * time.Hour, Most: 12 * time.Hour, Idle: 100 * time.Hour, Run: func(context.Context) (any, error) { return nil, nil }}
	try := func(what string, s *Scan, hours time.Duration, want bool) {
		t.Helper()
		if made, err := s.Try(t.Context(), f.pool, time.Now().Add(hours*time.Hour), changes); err != nil || made != want {
			t.Fatalf("%s: want %t, got %t, %v", what, want, made, err)
		}
	}
	due := func() { f.force(`UPDATE weir.audits SET next_at = '2000-01-01'`) }
	first := new(scan)
	try("at the start", first, 0, true)
	try("another relay", new(scan), 0, false)
	due()
	try("idle", first, 13, false)
	changes++
	try("busy, while it rests", first, 1, false)
	try("busy", first, 13, true)
	due()
	try("idle for long", first, 114, true)

	scan.Most = time.Hour
	try("after the rest was shortened", new(scan), 0, true)

	scan.Kind, scan.First = "b", time.Hour
	try("a new database", new(scan), 0, false)
	try("a restart", new(scan), 0, false)
	due()
	try("a restart when it is due", new(scan), 0, true)
}
