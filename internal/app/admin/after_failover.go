package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// failoverEchoes is how long after a failover the relays may still report its effects.
const failoverEchoes = monitor.TicketNotice + 5*time.Minute

// noteFailoverEffects makes mere notes of what a recent failover explains. Its own warning or note says what to do.
func (f *Flow) noteFailoverEffects(all []problem.Case) {
	f.noteEnqueuedAgain(all)
	recent := func(p problem.Case) bool {
		tellsOfOne := p.Is(failover.LostCommits) && p.Needy() || p.Is(delivery.FormerPrimary)
		return tellsOfOne && p.Since != nil && f.Age(*p.Since) < failoverEchoes
	}
	if !slices.ContainsFunc(all, recent) {
		return
	}
	for i, p := range all {
		if p.Is(problem.SlotRecreated, delivery.StaleOutcomes) {
			all[i] = p.As(problem.Note)
		}
	}
}

// noteEnqueuedAgain tells the other story of repeated identities, while commits may have been lost. A relay recognises a
// lost row that is back much later only by its payload's time, which a message need not have.
func (f *Flow) noteEnqueuedAgain(all []problem.Case) {
	if !slices.ContainsFunc(all, func(p problem.Case) bool { return p.Is(failover.LostCommits) }) {
		return
	}
	for i := range all {
		p := &all[i]
		if !p.Is(delivery.SentElsewhere) {
			continue
		}
		p.Fix = "These may be rows that the failover lost, and that you enqueued again without their original time. If so, " +
			"the former primary had already sent them, and the destination keeps that first version. Otherwise: " + p.Fix
		if f.types.onlyMessages(p.Lane) {
			p.Set(problem.Ticket)
		}
	}
}
