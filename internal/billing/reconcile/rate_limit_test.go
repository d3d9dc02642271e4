package reconcile_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// limitedOnce refuses the first request for sums.
type limitedOnce struct {
	reconcile.Records
	refused bool
}

func (l *limitedOnce) Summaries(ctx context.Context, q reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	if !l.refused {
		l.refused = true
		return nil, &stripe.RefusedError{Status: http.StatusTooManyRequests}
	}
	return l.Records.Summaries(ctx, q)
}

func TestRoundWaitsForARateLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t, sandbox.Config{})
	r.config.Records = &limitedOnce{Records: r.config.Records}
	ids := r.send(usage{"cus_1", "tokens", "1", 0})
	r.round()
	r.states(machine.Confirmed, ids...)
	r.wantSpent(2)
}
