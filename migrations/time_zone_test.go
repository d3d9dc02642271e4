package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A time in a payload of an outbox table becomes RFC 3339. One that is so already, or that is no time, stays as it is.
func TestTimesOfAPayloadGetAZone(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	const sql = `
SELECT weir.with_time_zone(jsonb_build_object('timestamp', $1::text)) ->> 'timestamp'
  FROM set_config('TimeZone', 'Asia/Tokyo', true)`
	for given, want := range map[string]string{
		"2027-01-09":                  "2027-01-09T00:00:00+09:00",
		"2027-01-09T04:51:14.25":      "2027-01-09T04:51:14.25+09:00",
		"2027-01-09 04:51":            "2027-01-09T04:51:00+09:00",
		"2027-01-09 04:51:14+00":      "2027-01-09T13:51:14+09:00",
		"2027-01-09 04:51:14.5-03:30": "2027-01-09T17:21:14.5+09:00",
		"2027-01-09T04:51:14+00:00":   "2027-01-09T04:51:14+00:00",
		"2027-02-30 04:51:14+00":      "2027-02-30 04:51:14+00",
		"soon":                        "soon",
	} {
		if got := one[string](t, db, sql, given); got != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}
