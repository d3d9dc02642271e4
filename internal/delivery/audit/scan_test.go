package audit

import (
	"context"
	"testing"
	"time"
)

func TestRelaysTakeTurnsToScan(t *testing.T) {
	f := newFixture(t)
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

// While nothing changes, one relay's scan does for both. The other one takes over when it stops.
func TestOneIdleRelayScans(t *testing.T) {
	f := newFixture(t)
	scan := Scan{Kind: "a", Idle: time.Hour, Run: func(context.Context) (any, error) { return nil, nil }}
	try := func(what string, s *Scan, after time.Duration, changes int64, want bool) {
		t.Helper()
		if made, err := s.Try(t.Context(), f.pool, time.Now().Add(after), changes); err != nil || made != want {
			t.Fatalf("%s: want %t, got %t, %v", what, want, made, err)
		}
	}
	first := new(scan)
	second := new(scan)
	try("the second relay starts", second, 0, 0, true)
	try("the first relay starts", first, 0, 0, true)
	second.known = second.known.Add(-time.Hour)
	try("the first has scanned since", second, 2*time.Hour, 0, false)
	try("the first has stopped", second, 4*time.Hour, 0, true)

	try("the first is back, and sees a change", first, 0, 1, true)
	second.known = second.known.Add(-time.Hour)
	try("the second sees the change too", second, 6*time.Hour, 1, true)
}
