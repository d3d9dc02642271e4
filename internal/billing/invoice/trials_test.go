package invoice_test

import (
	"fmt"
	"testing"
)

// The first day is a trial. The second is paid until noon, when another trial begins that lasts for a day. In classic
// mode, Stripe shows all of that as one trial.
func TestPaidTimeBetweenTwoTrials(t *testing.T) {
	const paid = day + hour
	for name, tt := range map[string]struct {
		story func(*rig, object) // in the paid time
		cents int64
		books books
	}{
		"late": {cents: 70_500, story: func(r *rig, _ object) { r.use("500", paid) }},
		"late for a line that has charged nothing": {books: books{Asked: 70_000}, story: func(*rig, object) {}},
		"dropped by a change of price": {cents: 70_500, story: func(r *rig, sub object) {
			r.use("500", paid)
			r.reprice(sub, paid+hour, oneCent, "")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", oneCent, classicMode+"&trial_period_days=1")
			tt.story(r, sub)
			r.update(sub, day+12*hour, fmt.Sprint("trial_end=", r.zero.Add(2*day+12*hour).Unix()))
			r.send("70000", paid, present)
			r.send("11", hour, present) // late for the trials
			r.send("22", 2*day, present)
			r.settle(fullKey)
			r.pays(tt.cents)
			r.hasBooks(tt.books)
		})
	}
}

// In flexible mode a second trial takes the first one's place on the subscription.
func TestFirstTrialIsNotBilledAfterASecond(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, "trial_period_days=1")
	r.update(sub, day+12*hour, fmt.Sprint("trial_end=", r.zero.Add(2*day+12*hour).Unix()))
	r.late("700")
	r.settle(fullKey)
	r.pays(0)
	r.hasBooks(books{Waived: 700})
}
