package invoice_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Paused collection gives away the usage of its own period. What was carried there must not
// vanish with it. The carries rely on the second tier, but no amends are due: nothing was paid.
func TestCarryToAnInvoiceThatAPauseGivesUp(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		pause  string // void, unless it is set
		late   []string
		want   books
		listed string
	}{
		"no carry":         {},
		"taken back":       {late: []string{"300", "-300"}},
		"within the limit": {late: []string{"300"}, want: books{Asked: 300}, listed: "300 void"},
		"above the limit":  {late: []string{"10001"}, want: books{Asked: 10_001}, listed: "10001 void"},
		"a credit":         {late: []string{"-300"}, want: books{Asked: -300}, listed: "-300 credit"},

		"uncollectible, no carry": {pause: "mark_uncollectible"},
		"uncollectible, usage":    {pause: "mark_uncollectible", late: []string{"300"}, want: books{Asked: 300}, listed: "300 void"},
		"uncollectible, a credit": {pause: "mark_uncollectible", late: []string{"-300"}, want: books{Asked: -300}, listed: "-300 credit"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", twoTiers(100, 3, 2), "")
			r.use("1000", hour)
			r.use("20000", today)
			for _, value := range tt.late {
				r.late(value)
				r.settle(fullKey)
			}
			r.hasBooks(books{})

			r.update(sub, time.Since(r.zero), "pause_collection[behavior]="+cmp.Or(tt.pause, "void"))
			r.pays(2100)
			r.settle(fullKey)
			r.hasBooks(tt.want)
			if tt.listed != "" {
				r.writeOff("billed_by_hand", tt.listed)
				r.settle(fullKey)
			}
			r.unsettled()
		})
	}
}

// A draft that paused collection keeps has a carried credit. The customer is owed that until the draft is finalized.
func TestCreditOnADraftThatAPauseKeeps(t *testing.T) {
	pgtest.Long(t)
	r := newRigAt(t, sandbox.Readings{}, 5*day+6*hour)
	sub := r.subscribe("tokens", oneCent, "")
	r.use("400", hour)
	payload := fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": "-300", "timestamp": %d}`, r.customer, r.zero.Add(2*hour).Unix())
	credit := r.claim(r.insert("carry", payload), 2*hour)
	r.deliver(credit, 2*hour)
	r.accept(credit, 2*hour)
	r.update(sub, 3*hour, "pause_collection[behavior]=keep_as_draft")
	r.settle(fullKey)
	r.hasBooks(books{Asked: -300})
	r.unsettled("-300 credit")

	draft := r.text(`
		SELECT key FROM weir.reconcilers, jsonb_each(invoices_progress #> '{position,drafts}') ORDER BY value ->> 'created' LIMIT 1`)
	r.post(time.Since(r.zero), "/v1/invoices/"+draft+"/finalize", "")
	r.db.Exec(t, `
		UPDATE weir.reconcilers
		   SET invoices_progress = jsonb_set(invoices_progress, ARRAY['position', 'drafts', $1, 'due'], to_jsonb(now()))`, draft)
	r.settle(fullKey)
	r.hasBooks(books{})
}
