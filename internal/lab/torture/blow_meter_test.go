package torture

import "testing"

// One seed of make chaos, with a meter that goes away under overflow.
func TestScenarioMeterGoesAway(t *testing.T) {
	slow(t)
	if err := RunBlow(t.Context(), 20, Options{Program: build(t), Sources: root(t), Dir: evidenceFolder(t)}); err != nil {
		t.Error(err)
	}
}
