package stripe

import (
	"context"
	"net/http"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A proxy that doesn't serve the stream may refuse every batch with an error that looks like Stripe's. It gives itself
// away by refusing a batch without events in the same words.

// blanketRefusal is an error with which the stream has refused both events and an empty batch.
type blanketRefusal struct {
	apiError
	until time.Time // it is believed until then, since Stripe itself might have the same words for both
}

// blanketLasts is how long checks of the stream fail for a blanketRefusal, before items find out again.
const blanketLasts = time.Minute

// refusesEmptyAlike reports whether a refusal has nothing to do with the events of its batch.
func (s *Stream) refusesEmptyAlike(ctx context.Context, refused *response) bool {
	if refused.refusal == nil {
		return false
	}
	_, empty := s.post(ctx, nil)
	if empty == nil || empty.refusal == nil || empty.status != refused.status || *empty.refusal != *refused.refusal {
		return false
	}
	s.refusesAll.Store(&blanketRefusal{apiError: *refused.refusal, until: s.e.now().Add(blanketLasts)})
	return true
}

// excuse takes the blame off the refused items of a search, if the stream refuses everything, or a single call can judge
// them instead. Stripe has taken none of them: it would have taken a good event alone too.
func (s *Stream) excuse(ctx context.Context, found *search) {
	if len(found.refused) == 0 {
		return
	}
	blanket := !found.worked && (found.blanket || s.refusesEmptyAlike(ctx, found.refusal))
	for _, m := range found.refused {
		switch {
		case blanket || !found.worked && !s.e.cfg.Stream:
			m.out.Health = exporter.Unreachable
		case !s.e.cfg.Stream && m.item.Untried:
			m.out.Health = exporter.NotCalled
			m.out.After = machine.Jitter(time.Second)
		default:
			continue
		}
		m.out.Kind = exporter.Retry
		m.out.Cost = machine.Unsent
	}
}

// takesBatches reports whether a response to an empty batch is one that a working stream gives.
func (s *Stream) takesBatches(empty *response) bool {
	if empty.taken {
		return true
	}
	blanket := s.refusesAll.Load()
	if blanket != nil && empty.refusal != nil && *empty.refusal == blanket.apiError && s.e.now().Before(blanket.until) {
		return false
	}
	return empty.status == http.StatusBadRequest
}
