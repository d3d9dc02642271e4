package replication

import (
	"testing"
	"testing/synctest"
	"time"
)

// A standby leaves the asking to the polls, and takes it up again when they find the slot free, or stop.
func TestStandbyReliesOnSightings(t *testing.T) {
	for name, test := range map[string]struct {
		sightings []bool // one a second
		want      time.Duration
	}{
		"the slot becomes free": {[]bool{true, true, true, false}, 3 * time.Second},
		"the polls stop":        {[]bool{true, true, true}, 3250 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := New(Config{}, nil, nil)
			for i, inUse := range test.sightings {
				time.AfterFunc(time.Duration(i)*time.Second, func() { s.SawSlot(inUse) })
			}
			began := time.Now()
			if err := s.standBy(t.Context()); err != nil || time.Since(began) != test.want {
				t.Errorf("%s: stood by for %v, %v; want %v", name, time.Since(began), err, test.want)
			}
		})
	}
}
