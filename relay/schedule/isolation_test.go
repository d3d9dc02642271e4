package schedule

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// lesson 35: a key that fails alone is held back alone.
func TestIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &isolation{}
		fail, work := outcome(exporter.Unreachable), outcome(exporter.Healthy)
		for i := 1; i <= isolateAfter; i++ {
			if wait := s.Admit("bad", time.Now()); wait != 0 {
				t.Fatalf("after %d failures: want it sent, got a wait of %v", i-1, wait)
			}
			if isolated := s.record("bad", fail, time.Now(), time.Now()); isolated != (i == isolateAfter) {
				t.Errorf("failure %d: isolated %v", i, isolated)
			}
		}
		if s.Admit("good", time.Now()) != 0 {
			t.Error("another key waits")
		}
		for pause := FirstPause; pause < longestIsolate; pause *= 2 {
			wait := s.Admit("bad", time.Now())
			if wait < pause || wait > pause+pause/4 {
				t.Fatalf("want a wait of %v and up to a quarter, got %v", pause, wait)
			}
			s.record("bad", fail, time.Now(), time.Now()) // was under way when it was isolated
			time.Sleep(wait)
			if s.Admit("bad", time.Now()) != 0 || s.Admit("bad", time.Now()) == 0 {
				t.Fatal("want one probe")
			}
			s.record("bad", fail, time.Now(), time.Now())
		}
		if n, longest := s.Isolated(5, time.Now()); n != 1 || longest[0].Key != "bad" || longest[0].Failures < isolateAfter {
			t.Errorf("listed: %d, %+v", n, longest)
		}
		s.probeNow(time.Now())
		if s.Admit("bad", time.Now()) != 0 {
			t.Error("want a probe at once when the provider works again")
		}
		s.record("bad", work, time.Now(), time.Now())
		if n, _ := s.Isolated(5, time.Now()); n != 0 || s.Admit("bad", time.Now()) != 0 || s.Admit("bad", time.Now()) != 0 {
			t.Error("want it free once it works")
		}
	})
}

// lesson 35: probes share few calls, since each may last to its timeout.
func TestIsolatedKeysShareProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &isolation{most: 2}
		for key := range 5 {
			for range isolateAfter {
				s.record(fmt.Sprint(key), outcome(exporter.Unreachable), time.Now(), time.Now())
			}
		}
		time.Sleep(2 * FirstPause)
		probes := 0
		for key := range 5 {
			if s.Admit(fmt.Sprint(key), time.Now()) == 0 {
				probes++
			}
		}
		if probes != 2 {
			t.Errorf("%d probes at a time, want 2", probes)
		}
		s.record("0", outcome(exporter.Healthy), time.Now(), time.Now())
		s.cancelProbe("1")
		time.Sleep(longestIsolate)
		if s.Admit("2", time.Now()) != 0 || s.Admit("3", time.Now()) != 0 || s.Admit("4", time.Now()) == 0 {
			t.Error("want two again once the first have ended")
		}
	})
}

// lesson 35: who asks for fewer calls may mean one customer, or everybody.
func TestWhoIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour) // a worked of zero is long ago
		plain := &exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited}
		asked := &exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, Pause: 30 * time.Second}
		all := &exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, All: true}
		s := &isolation{}
		for _, tt := range []struct {
			name   string
			o      *exporter.Outcome
			worked time.Duration // ago
			want   bool
		}{
			{"others have just been taken", plain, time.Millisecond, true},
			{"nobody has lately", plain, time.Minute, false},
			{"the provider means all", all, time.Millisecond, false},
			{"a pause is asked for", asked, time.Millisecond, false},
		} {
			if got := s.concernsKey(tt.name, tt.o, time.Now().Add(-tt.worked), time.Now()); got != tt.want {
				t.Errorf("%s: the key's own: %v", tt.name, got)
			}
		}
		// The pause was kept, then others were taken, and the same key is refused again.
		time.Sleep(31 * time.Second)
		if !s.concernsKey("a pause is asked for", asked, time.Now().Add(-time.Millisecond), time.Now()) {
			t.Error("one key makes everybody wait again and again")
		}
	})
}

// lesson 35: the pause that is asked for one key holds for it to the end, also when the provider works for others.
func TestPauseOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &isolation{}
		s.pauseKey("bad", &exporter.Outcome{Health: exporter.RateLimited, Pause: time.Hour}, time.Now())
		s.probeNow(time.Now())
		if wait := s.Admit("bad", time.Now()); wait < time.Hour || s.Admit("good", time.Now()) != 0 {
			t.Errorf("want the key alone to wait an hour, got %v", wait)
		}
		if n, _ := s.Isolated(5, time.Now()); n != 1 {
			t.Errorf("%d keys are listed, want 1", n)
		}
		time.Sleep(2 * time.Hour)
		if s.Admit("bad", time.Now()) != 0 {
			t.Error("want it sent when the hour is over")
		}
	})
}

// If no other key works either, it may be an outage of a lane with few keys. Its end is noticed soon.
func TestLoneKeyIsProbedOften(t *testing.T) {
	s, now := &isolation{}, time.Now()
	for range 50 {
		wait := s.Admit("only", now)
		if wait > longestAlone*5/4 {
			t.Fatalf("the key waits for %v", wait)
		}
		if now = now.Add(wait); wait > 0 && s.Admit("only", now) != 0 {
			t.Fatal("want a probe after the pause")
		}
		s.record("only", outcome(exporter.Unreachable), time.Time{}, now)
	}
}
