package payers_test

import (
	"testing"
	"time"
)

// While no relay runs, a tenant subscribes and cancels, and the application clears its customer.
func TestSubscriberThatCameAndWentUnseen(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-20*day, `INSERT INTO accounts VALUES ('t')`)
	w.reports("")
	w.use("t", "tokens", -10*day, 7)
	w.use("t", "tokens", -3*day, 50_000)
	w.use("t", "tokens", -day, 9)
	w.subscribe("cus", -4*day, -2*day)
	w.bills("")
	w.reports("payers.unnamed:cus")
	w.reports("payers.unnamed:cus")

	w.say(-time.Hour, `UPDATE accounts SET customer = 'cus'`)
	w.reports("")
	w.bills("cus tokens 50000")
}

func TestEndedSubscriptionsThatAreNoProblem(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-20*day, `INSERT INTO accounts VALUES ('t')`)
	w.subscribe("before_weir", -30*day, -10*day)
	w.subscribe("cancelled_at_once", -3*day, -3*day+time.Minute)
	w.subscribe("seen", -6*day, -4*day)
	w.say(-6*day+time.Minute, `UPDATE accounts SET customer = 'seen'`)
	w.say(-4*day, `UPDATE accounts SET customer = NULL`)
	w.reports("")

	w.subscribe("orphan", -2*day, 28*day)
	w.reports("payers.unnamed:orphan")
	w.all = w.all[:len(w.all)-1]
	w.exec(`UPDATE weir.periods SET ends = now() - interval '1 min' WHERE customer = 'orphan'`) // cancelled, as advised
	w.reports("")
	w.reports("")
}

func TestFormerPayerThatReturnedUnseen(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-30*day, `INSERT INTO accounts VALUES ('t', 'cus'), ('free', NULL)`)
	w.subscribe("cus", -29*day, -20*day)
	w.say(-20*day, `UPDATE accounts SET customer = NULL`)
	w.reports("")
	w.subscribe("cus", -4*day, -2*day)
	w.reports("payers.unnamed:cus")
}
