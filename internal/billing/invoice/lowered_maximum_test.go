package invoice_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// sendDue is sendCounted, but leaves out the windows that have nothing new.
func (r *rig) sendDue(at time.Duration) {
	ok(0, (&count.Counter{DB: r.relay}).Once(r.Context()))
	const pending = `SELECT id FROM weir.deliveries WHERE state = 'pending' ORDER BY id`
	for _, id := range ok(fetch.Values[int64](r.Context(), r.db.Pool(), "read", pending)) {
		item := r.claim(id, at)
		r.deliver(item, at)
		r.accept(item, at)
	}
}

// countPeaks makes the rig's meter a maximum, in a period that is open while its usage is counted.
func (r *rig) countPeaks() {
	r.db.Exec(r, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'max', 'test', '0')`)
	r.db.Exec(r, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', $1)`, r.customer)
	r.learnEdge("period", 0)
	r.learnEdge("period", 7*day)
}

func (r *rig) learnEdge(kind string, at time.Duration) {
	r.db.Exec(r, `
		INSERT INTO weir.edges (tenant_key, at, added_at, kind, meters, learnt)
		VALUES ('a', $1, $1, $2, '{tokens}', jsonb_build_object('tokens', $3::text))`, r.zero.Add(at), kind, r.customer)
}

func (r *rig) peak(seats int, at time.Duration) {
	r.db.Exec(r, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('a', 'tokens', $1, $2)`, seats, r.zero.Add(at))
}

// The old price has billed 57 seats. A higher maximum from before the change comes late, so the new price bills the gain.
// That maximum is then lowered, and the correction is dated before the change, where no invoice takes it.
func TestLoweredMaximumThatTheNewPriceHasBilled(t *testing.T) {
	type story struct {
		readings  sandbox.Readings
		late      []int // maxima from before the change
		alone     bool  // the new price has no usage of its own
		loweredTo int
		want      []string
	}
	for name, tt := range map[string]story{
		"back to what was billed": {late: []int{1000}, loweredTo: 57, want: []string{"-943 corrected_max"}},
		"in part":                 {late: []int{1000}, loweredTo: 500, want: []string{"-500 corrected_max"}},
		"after two gains":         {late: []int{600, 1000}, alone: true, loweredTo: 57, want: []string{"-943 corrected_max"}},
		"an item without a quantity": {
			readings: sandbox.Readings{BareInvoiceItems: true}, late: []int{1000}, loweredTo: 57, want: []string{"-943 corrected_max"},
		},
		"a gain that is right": {late: []int{1000}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "back to what was billed" {
				pgtest.Long(t)
			}
			r := newRigAt(t, tt.readings, present)
			sub := r.subscribe("tokens", plain, "")
			r.countPeaks()
			r.peak(57, hour)
			r.sendCounted(hour)
			r.upgrade(sub, 4*hour, "")
			r.learnEdge("price", 4*hour)
			for _, seats := range tt.late {
				if tt.alone {
					r.peak(seats, 3*hour)
					r.sendCounted(6 * hour)
					continue
				}
				r.peak(30, 5*hour)
				r.sendDue(6 * hour)
				// The old price's window has counted the late row, and the new price's is due before it.
				r.db.Exec(t, `UPDATE weir.windows SET total = $1 WHERE revision > 0`, seats)
				r.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE revision = 0`)
				r.sendDue(6 * hour)
			}
			if tt.loweredTo > 0 {
				r.db.Exec(t, `SELECT weir.lower_maximum('a', 'tokens', '{}', $1, $2, 0)`, r.zero.Add(3*hour), tt.loweredTo)
				r.sendDue(7 * hour)
			}
			r.db.Exec(t, `UPDATE weir.edges SET at = $1 WHERE at > now()`, r.zero.Add(day))
			r.cleanRound()
			for _, line := range r.unsettled(tt.want...) {
				ofNewPrice := line.Invoice != "" && line.Start.Equal(r.zero.Add(4*hour).Truncate(time.Minute))
				if !ofNewPrice {
					t.Errorf("got %+v", line)
				}
			}
		})
	}
}

// Weir learns of a cheaper price only after a maximum was lowered, so the correction is dated after the change. It
// must not pass for a refund: the new price would give back less than the old one has charged.
func TestLoweredMaximumAcrossAnUnknownChangeOfPrice(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after int // maxima, of which the higher one is lowered to 10
		later         int // once the change is known
		want          []string
	}{
		"the new price absorbs the correction": {
			before: 1000, after: 4, later: 1200, want: []string{"-990 corrected_max", "990 corrected_max"},
		},
		"it has nothing to bill":          {before: 1000, after: 4, later: 4, want: []string{"-990 corrected_max"}},
		"it has billed the wrong maximum": {before: 4, after: 1000, later: 4},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "the new price absorbs the correction" {
				pgtest.Long(t)
			}
			r := newKept(t)
			sub := r.subscribe("tokens", "unit_amount=5", "")
			r.countPeaks()
			r.peak(tt.before, hour)
			r.sendCounted(hour)
			r.reprice(sub, 4*hour, "unit_amount=1", "")
			r.peak(tt.after, 5*hour)
			r.sendDue(5 * hour)
			r.db.Exec(t, `SELECT weir.lower_maximum('a', 'tokens', '{}', $1, 10, 0)`, r.zero.Add(hour))
			r.sendDue(6 * hour)
			r.learnEdge("price", 4*hour)
			r.peak(tt.later, 7*hour)
			r.sendDue(7 * hour)
			r.db.Exec(t, `UPDATE weir.edges SET at = $1 WHERE at > now()`, r.zero.Add(day))
			r.cleanRound()
			if lines := r.unsettled(tt.want...); len(lines) > 0 && lines[0].Quantity.String() != "1000" {
				t.Errorf("the refund isn't on the old price's line: %+v", lines[0])
			}
		})
	}
}
