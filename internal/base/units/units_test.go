package units

import (
	"fmt"
	"testing"
	"time"
)

func TestAge(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 1500 * time.Millisecond: "1s", 310 * time.Second: "5m10s", 26 * time.Hour: "1d2h", 3 * time.Hour: "3h", -time.Minute: "-1m",
	} {
		if got := Age(d); got != want {
			t.Errorf("%v: got %s, want %s", d, got, want)
		}
	}
}

func TestBytes(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 16 << 20: "16.0 MiB", 3 << 40: "3.0 TiB"} {
		if got := Bytes(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
}

func TestCountsAreWrittenAlike(t *testing.T) {
	if got := fmt.Sprintf("%d of %s", Count(1734), Plural(5000, "item")); got != "1,734 of 5,000 items" {
		t.Error(got)
	}
}
