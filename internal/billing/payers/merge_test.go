package payers_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/count"
)

// Seats that still hold are owed by the customer that a tenant joins, whether it paid before or was free.
func TestRepeatedSeatsOfTenantsThatMerge(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("large", -9*day, 21*day)
	w.subscribe("small", -5*day, 25*day)
	w.say(-9*day, `INSERT INTO accounts VALUES ('a', 'large'), ('b', 'small'), ('free', NULL)`)
	w.use("a", "seats", -8*day, 200)
	w.use("b", "seats", -4*day, 2)
	w.use("free", "seats", -4*day, 30)
	w.learn()
	w.bills("large seats 200, small seats 2")
	w.say(-day, `UPDATE accounts SET customer = 'large'`)
	for range 2 {
		w.learn()
		w.must(count.RepeatLevels(t.Context(), w.pool, "seats"))
		w.bills("large seats 232, small seats 2")
	}
}

// The query for who pays leaves out a deleted account. Its seats don't add to those of its customer's next account.
func TestSeatsOfADeletedAccountEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("c", -35*day, -5*day)
	w.say(-35*day, `INSERT INTO accounts VALUES ('deleted', 'c')`)
	w.use("deleted", "seats", -30*day, 8)
	w.learn()
	w.bills("c seats 8")
	w.say(-20*day, `DELETE FROM accounts`)
	w.subscribe("c", -5*day, 25*day)
	w.say(-4*day, `INSERT INTO accounts VALUES ('next', 'c')`)
	w.use("next", "seats", -3*day, 3)
	w.learn()
	w.must(count.RepeatLevels(t.Context(), w.pool, "seats"))
	w.bills("c seats 11") // 8 in the first period, and 3 in the second
}
