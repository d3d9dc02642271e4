package schedule

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// round fills the limit for one round trip. The provider refuses the calls above its capacity.
func (p *provider) round(capacity int, took time.Duration) {
	calls := p.Limit()
	for range calls {
		p.TakeSlot()
	}
	p.pass(took)
	for i := range calls {
		outcomes := []exporter.Outcome{accepted}
		if i >= capacity {
			outcomes[0] = tooMany
		}
		p.Learn(Call{Took: took}, outcomes, p.at)
	}
	for range calls {
		p.FreeSlot()
	}
}

// A large provider gets the calls that the rate needs, also after it has become slower, unless it refuses them.
func TestLimitOfALargeProvider(t *testing.T) {
	for name, tt := range map[string]struct {
		rate                  float64
		took                  time.Duration
		capacity, least, most int
	}{
		"fast calls":        {950, 20 * ms, many, 64, 64},
		"slow calls":        {950, 300 * ms, many, 285, 450},
		"very slow calls":   {950, 5 * second, many, stretchMost, stretchMost},
		"no rate limit":     {0, 300 * ms, many, 64, 64},
		"refuses above 100": {950, 500 * ms, 100, 70, 200},
		"refuses above 40":  {0, 100 * ms, 40, 24, 60},
	} {
		p := newProvider()
		p.Flow = NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: tt.rate, Timeout: 30 * second})
		p.Stretch()
		p.round(many, 20*ms)
		for i := range 40 {
			p.round(tt.capacity, tt.took)
			if n := p.Limit(); i >= 5 && (n < tt.least || n > tt.most) {
				t.Errorf("%s: %d calls after round %d, want %d to %d", name, n, i, tt.least, tt.most)
			}
		}
	}
}

func TestStretchedLimitDoublesInEachRoundTrip(t *testing.T) {
	p := newProvider()
	p.Flow = NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: 950, Timeout: 30 * second})
	p.Stretch()
	for _, want := range []int{128, 256, 356} {
		if p.round(many, 300*ms); p.Limit() != want {
			t.Fatalf("the limit is %d, want %d", p.Limit(), want)
		}
	}
}

func TestLimitShrinksOnceInARoundTrip(t *testing.T) {
	p := newProvider()
	if p.round(0, second); p.Limit() != 22 {
		t.Errorf("a burst of refusals left %d of 32 calls, want 22", p.Limit())
	}
}

func TestUnusedLimitStays(t *testing.T) {
	f := NewFlow(webhookLimits)
	f.TakeSlot()
	for i := range 100 {
		f.Learn(Call{Took: ms + time.Duration(i/50)*10*second}, []exporter.Outcome{accepted}, time.Unix(int64(20*i), 0))
	}
	if n := f.Limit(); n != webhookLimits.Initial {
		t.Errorf("single calls have moved the limit to %d", n)
	}
}
