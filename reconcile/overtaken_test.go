package reconcile_test

import (
	"context"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// overtaking is a provider during whose answer something happens.
type overtaking struct {
	reconcile.Records
	meanwhile func()
}

func (o overtaking) Summaries(ctx context.Context, q reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	o.meanwhile()
	return o.Records.Summaries(ctx, q)
}

// A round doesn't count items twice that another one confirms while it waits for the provider.
func TestOvertakenRound(t *testing.T) {
	t.Parallel()
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{customer: "cus_1", meter: "tokens", value: "7"})
	fast := r.reconciler()
	r.config.Records = overtaking{r.config.Records, func() { r.roundWith(fast) }}
	r.round()
	r.states(machine.Confirmed, ids...)
	r.noDrift()
}
