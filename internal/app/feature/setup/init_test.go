package setup

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/propose"
)

func TestUsageLineNamesTheKindOfRows(t *testing.T) {
	for want, given := range map[string]propose.Answers{
		"each new row of jobs":                                 {At: "began"},
		"each row of jobs since 2026-03-01":                    {At: "began", Since: "2026-03-01"},
		"the time that each row of jobs runs":                  {At: "began", Until: "ended"},
		"the time that each row of jobs runs since 2026-03-01": {At: "began", Until: "ended", Since: "2026-03-01"},
		"what the counters of jobs gain":                       {},
	} {
		given.Table = "jobs"
		if got := describeRows(given); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
