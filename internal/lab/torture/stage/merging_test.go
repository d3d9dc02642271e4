package stage

import "testing"

// A comparison notices a cent, a line that either side lacks, and one more call for a person.
func TestOutcomesAreCompared(t *testing.T) {
	unmerged := Outcome{Cents: map[string]int64{"March": 100}, Calls: 1}
	for name, tt := range map[string]struct {
		merged Outcome
		passes bool
	}{
		"the same":     {merged: unmerged, passes: true},
		"fewer calls":  {merged: Outcome{Cents: unmerged.Cents}, passes: true},
		"more calls":   {merged: Outcome{Cents: unmerged.Cents, Calls: 2}},
		"a cent less":  {merged: Outcome{Cents: map[string]int64{"March": 99}}},
		"no line":      {},
		"another line": {merged: Outcome{Cents: map[string]int64{"March": 100, "April": 1}}},
	} {
		if err := tt.merged.Compare(unmerged); (err == nil) != tt.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
