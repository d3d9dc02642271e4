package stripe

import (
	"context"
	"net/http"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A proxy that doesn't support the meter event stream may refuse every batch with an error that looks like Stripe's.
// The items must not be quarantined for that. This file detects the case by sending a batch without events, which such
// a proxy refuses with the same error.

// blanketRefusal is an error with which the stream has refused both events and an empty batch.
type blanketRefusal struct {
	apiError
	until time.Time // when it expires; Stripe itself might use the same error for both, so it must not last
}

// blanketLasts is how long a blanketRefusal makes checks of the stream fail. After that, real items test the stream
// again.
const blanketLasts = time.Minute

// refusesEmptyBatchToo sends an empty batch, and reports whether that gets the same refusal. If so, the events of the
// refused batch weren't the cause.
func (s *Stream) refusesEmptyBatchToo(ctx context.Context, refused *response) bool {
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

// retryBlameless turns the refusals that a bisection has found into retries that use no attempt. It does so if the
// stream refuses everything, or if the item can get Stripe's verdict from a single call instead. These items count as
// unsent: if Stripe had taken one as part of a larger batch, it would have taken it alone too.
func (s *Stream) retryBlameless(ctx context.Context, found *bisection) {
	if len(found.refused) == 0 {
		return
	}
	blanket := !found.worked && (found.blanket || s.refusesEmptyBatchToo(ctx, found.refusal))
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
