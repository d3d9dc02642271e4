package compare

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// Requests cover each bucket once, none covers more than a page, and the oldest come first.
func TestPlan(t *testing.T) {
	buckets := map[lane.Key]*Bucket{}
	skip := map[lane.Key]bool{}
	for _, customer := range []string{"a", "b"} {
		for _, hour := range []int64{0, 1, 99, 100, 150, 199, 200, 500} {
			b := BucketAt(buckets, lane.Series{Mode: "test", Meter: "m", Customer: customer}.At(hour*3600))
			b.Oldest = b.Hour
		}
	}
	skip[lane.Series{Mode: "test", Meter: "m", Customer: "b"}.At(0)] = true
	var got []string
	for _, q := range Plan(buckets, skip) {
		got = append(got, fmt.Sprintf("%s %d-%d", q.Customer, q.From/3600, q.To/3600))
		if q.To-q.From > lane.MaxHours*3600 {
			t.Errorf("too long: %+v", q)
		}
	}
	if want := "[a 0-100 b 1-101 a 100-200 b 150-201 a 200-201 a 500-501 b 500-501]"; fmt.Sprint(got) != want {
		t.Errorf("got  %v\nwant %s", got, want)
	}
}
