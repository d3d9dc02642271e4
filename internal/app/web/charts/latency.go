package charts

import "time"

// LatencyRange returns the bucket of a relay.Histogram's estimate, or "" if that bucket is narrow. In the wide ones, the
// estimate may be ten times as long as any item has waited.
func LatencyRange(estimate time.Duration) string {
	switch {
	case estimate >= 10*time.Minute:
		return "over 10m"
	case estimate > time.Minute:
		return "1–10m"
	case estimate > 10*time.Second:
		return "10–60s"
	case estimate > 2500*time.Millisecond:
		return "2.5–10s"
	}
	return ""
}
