package times

import (
	"testing"
	"time"
)

// A strict Reader takes a part of what the other takes, with the same result. What a Reader has read before doesn't
// change its results.
func TestStrict(t *testing.T) {
	want := time.Date(2026, 12, 24, 14, 3, 0, 0, time.UTC)
	texts := map[string]bool{
		"2026-12-24T14:03:00Z": true, "2026-12-24t14:03:00z": true, "2026-12-24 14:03:00+00": true, "2026-12-24 15:03:00+01": true,
		"2026-12-24 14:03:00.000 UTC": true, "2026-12-24T15:03:00+0100": true, "2026-12-24 06:03:00 -08:00": true,
		"2026-12-24 14:03:00 +0000 UTC": true, "2026-12-24 14:03Z": false, "2026-12-24 15:03:00 CET": false, "2026-12-24 15:03:00 UTC+1": false,
		"2026-12-24 15:03:00 Europe/Berlin": false, "24.12.2026 14:03:00Z": false, "Thu, 24 Dec 2026 14:03:00 GMT": false,
		"1798120980": false, "2026-12-24 09:03:00": false, "2026-12-24 9:03:00 AM": false,
	}
	for before := range texts {
		for text, strict := range texts {
			for _, r := range []*Reader{{Zone: time.FixedZone("", -5*3600)}, {Strict: true}} {
				r.Read(before) //nolint:errcheck // it only leaves its traces
				got, err := r.Read(text)
				if taken := strict || !r.Strict; taken != (err == nil) || taken && !got.Equal(want) {
					t.Errorf("%s after %s, strict: %v: got %v, %v", text, before, r.Strict, got, err)
				}
			}
		}
	}
}
