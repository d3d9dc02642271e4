package setup

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/propose"
)

func TestUsageLineNamesTheKindOfRows(t *testing.T) {
	for want, given := range map[string]propose.Answers{
		"each new row of jobs":                                            {At: "began"},
		"each row of jobs since 2026-03-01":                               {At: "began", Since: "2026-03-01"},
		"the time from start to end of each row of jobs":                  {At: "began", Until: "ended"},
		"the time from start to end of each row of jobs since 2026-03-01": {At: "began", Until: "ended", Since: "2026-03-01"},
		"each increase of the counters in jobs":                           {},
	} {
		given.Table = "jobs"
		if got := describeRows(given); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
