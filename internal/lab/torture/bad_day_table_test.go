package torture

import "testing"

// Lag and latency include the minute for which a trigger keeps all events in the outbox table.
func TestScenarioTableStalls(t *testing.T) {
	slow(t)
	arena := open(t, Options{Program: build(t), Dir: evidenceFolder(t), Strikes: []string{tableStalls}})
	if err := arena.Run(t.Context(), 1); err != nil {
		t.Error(err)
	}
}
