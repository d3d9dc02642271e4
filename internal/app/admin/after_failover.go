package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/deliver"
	"github.com/weir-relay/weir/internal/engine/verify/failover"
)

// failoverEchoes is how long after a failover the relays may still report its effects.
const failoverEchoes = monitor.TicketNotice + 5*time.Minute

// noteFailoverEffects makes mere notes of what a recent failover explains. Its own warning or note says what to do.
func (f *Flow) noteFailoverEffects(all []problem.Case) {
	recent := func(p problem.Case) bool {
		tellsOfOne := p.Is(failover.LostCommits) && p.Needy() || p.Is(deliver.FormerPrimary)
		return tellsOfOne && p.Since != nil && f.Age(*p.Since) < failoverEchoes
	}
	if !slices.ContainsFunc(all, recent) {
		return
	}
	for i, p := range all {
		if p.Is(deliver.SlotRecreated, deliver.StaleOutcomes) {
			all[i] = p.As(problem.Note)
		}
	}
}
