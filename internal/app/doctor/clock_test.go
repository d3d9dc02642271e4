package doctor

import (
	"strings"
	"testing"
	"time"
)

func TestClock(t *testing.T) {
	at := time.Date(2025, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, tt := range []struct {
		server        time.Duration
		round         time.Duration
		want          Level
		wantDirection string
	}{
		{0, 10 * time.Millisecond, OK, ""},
		{time.Minute, 10 * time.Millisecond, Warn, "by 59.995s"},
		{-time.Minute, 10 * time.Millisecond, Warn, "-1m0.005s"},
		{3 * time.Second, 8 * time.Second, OK, ""}, // a slow answer proves nothing
		{2 * time.Hour, 10 * time.Millisecond, Fail, "2h0m0s ahead of"},
		{-2 * time.Hour, 10 * time.Millisecond, Fail, "2h0m0s behind"},
	} {
		d := &Doctor{}
		d.clock(at.Add(tt.server), at, at.Add(tt.round))
		if f := d.findings[0]; f.Level != tt.want || !strings.Contains(f.What, tt.wantDirection) {
			t.Errorf("%v: got %+v", tt.server, f)
		}
	}
}
