package explain

import (
	"testing"
	"time"
)

// The new database lacked the tenant's edges, so its windows began with the calendar month, before their period.
func TestWritesThatMovedFirstStayInTheirPeriod(t *testing.T) {
	eu, us := newWorld(t), newWorld(t)
	us.exec(`DELETE FROM weir.edges`)
	for _, meter := range []string{"seats", "users"} {
		eu.use("acme", meter, day, 5, "a")
		us.use("acme", meter, ends.Sub(begins)+10*time.Minute, 8, "b")
	}
	eu.send()
	us.count()
	move(eu, us)
	us.send()
	r := read(t, configOf(Database{Label: "eu", Pool: eu.pool}, Database{Label: "us", Pool: us.pool}), Query{Name: "acme", At: begins})
	bills(t, r, "seats 5 = 5", "users 1 = 1")
}
