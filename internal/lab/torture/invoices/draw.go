package invoices

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// draw returns the plan of a seed.
func draw(seed uint64, o Options) *plan {
	p := drawPlain(seed, cmp.Or(o.Provider, Stripe))
	if !o.Plain {
		p.drawBusyHour(dice{rand.New(rand.NewPCG(seed, 4))})
	}
	return p
}

// drawPlain returns the plan of a seed without its busy hour.
func drawPlain(seed uint64, provider Provider) *plan {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	p := &plan{seed: seed, provider: provider, interval: pick(d, "day", "day", "week", "month", "month"), lag: pick(d, 0, 40*time.Second, time.Minute), stream: d.oneIn(6)}
	p.edges, p.learnEvery = pick(d, noEdges, noEdges, noEdges, changeEdges, allEdges), pick(d, time.Minute, time.Minute, 15*time.Minute)
	p.sumsGrace = 2 * time.Minute
	if provider == Metronome && p.interval == "day" {
		p.interval = "week"
	}
	p.drawMoments(d)
	p.rules = invoicing.Rules{
		DraftDelay: pick(d, 0, 0, 16*time.Minute), Grace: pick(d, time.Hour, time.Hour, 3*time.Hour), EventDelay: pick(d, 0, 30*time.Second),
		CutAtSecond: d.oneIn(2), BoundInEarlier: d.oneIn(2), QuantityDecimal: d.oneIn(2), BareInvoiceItems: d.oneIn(4),
		WholePeriodLines: d.oneIn(4), LastInvoiceHasGrace: d.oneIn(2), FreezeOnlyChanged: d.oneIn(2), OldestItemBills: d.oneIn(2),
		EmptyTrialLines: d.oneIn(2), OldEvents: d.oneIn(2),
	}
	if provider == Metronome {
		p.rules = invoicing.Rules{Grace: pick(d, usualGrace, usualGrace, usualGrace, time.Hour, 2*usualGrace), QuantityDecimal: true}
	}
	p.drawRuns(d)
	p.drawMeters(d)
	for i := range tenants {
		p.tenants = append(p.tenants, p.drawTenant(d, fmt.Sprintf("t%d", i)))
	}
	// Of four seeds in a row, one has all of these features, and each of the others has one.
	d = dice{rand.New(rand.NewPCG(seed, 2))}
	for i, feature := range []func(dice){p.drawLevels, p.drawCutovers, p.drawLimits} {
		if seed%4 == 1 || seed%4 == uint64(i+2)%4 {
			feature(d)
		}
	}
	p.drawShortWaits(dice{rand.New(rand.NewPCG(seed, 3))})
	return p
}
