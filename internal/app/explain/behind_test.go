package explain

import (
	"testing"
	"time"
)

func TestUsageBehindAnItemIsNotSaidToGoByItself(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", time.Hour, 4, "small")
	w.count()
	w.force(`UPDATE weir.windows SET total = 339, next_at = now() + interval '1 hour', early_at = now(),
		latest_item = (SELECT max(id) FROM weir.outbox)`)
	says(t, w.read(Query{Name: "acme"}).Bills[0].Steps[0].Why, "by itself")

	w.force(`UPDATE weir.deliveries SET state = 'quarantined', quarantine_reason = 'meter_unknown'`)
	r := w.read(Query{Name: "acme"})
	bills(t, r, "tokens 339 unsent-335 quarantined-4 = 0")
	says(t, r.Bills[0].Steps[0].Why, "weir queue")
}
