package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/problem"
)

// failoverEchoes is how long after a failover the relays may still report its effects.
const failoverEchoes = 10 * time.Minute

// noteFailoverEffects makes mere notes of what a recent failover explains. Its own warning or note says what to do.
func (f *Flow) noteFailoverEffects(all []problem.Case) {
	recent := func(p problem.Case) bool {
		tellsOfOne := p.Code == "doubt.lost_commits" && p.Level == problem.Warn || p.Code == "slot.former_primary"
		return tellsOfOne && p.Since != nil && f.Age(*p.Since) < failoverEchoes
	}
	if !slices.ContainsFunc(all, recent) {
		return
	}
	for i, p := range all {
		if p.Code == "slot.recreated" || p.Code == "stale.outcomes" {
			all[i].Level = problem.Info
		}
	}
}
