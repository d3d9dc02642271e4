package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// anHourPassesSQL ages what waits: items, and the usage that gathers behind them.
const anHourPassesSQL = `
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = inserted_at - interval '1 hour', due_at = due_at - interval '1 hour';
UPDATE weir.windows SET due_since = due_since - interval '1 hour'`

// A lane pages when its lag is over five minutes.
func TestHeldUsageIsNoLagAndHidesNone(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, strings.Replace(readmeMeters, "30s", "1s", 1))
			d.subscribe(0, "other", "flexible", "tokens")
			d.subscribe(0, "twice", "flexible", "tokens")
			d.subscribe(time.Hour, "twice", "flexible", "tokens")
			d.work()
			d.env = append(d.env, "WEIR_RECONCILE_INTERVAL=1s")
			w := watchRelay(d.cli)
			now := time.Since(d.zero)
			record(d, now, "twice", 600)
			awaitTrue(t, d.db, `SELECT FROM weir.deliveries d WHERE `+onpurpose.DoubledSQL)
			record(d, now, "twice", 5)
			awaitTrue(t, d.db, `SELECT FROM weir.windows WHERE total = 605 AND early_at < now() - interval '2 seconds'
				UNION ALL SELECT FROM weir.deliveries d WHERE `+onpurpose.DoubledSQL+` HAVING count(*) = 2`)
			d.db.Exec(t, anHourPassesSQL)

			d.db.Exec(t, `
				INSERT INTO weir.outbox (tenant_key, subject_ref, mode, due_at, payload)
				VALUES ('other', 'stalled', 'test', now() - interval '20 minutes',
				        jsonb_build_object('customer', 'cus_other', 'meter', 'tokens', 'value', 1, 'timestamp', now()));
				UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() + interval '1 hour'
				 WHERE open AND last_error IS NULL`)
			w.awaitLag(func(seconds float64) bool { return seconds > 20*60 && seconds < 30*60 })
			d.comesToSay("status", "Lane `stripe` is behind: its oldest item has waited for 2")

			d.db.Exec(t, retrySQL+` AND last_error IS NULL`)
			w.awaitLag(func(seconds float64) bool { return seconds == 0 })
			d.has("cus_other 1", sentSQL)
			d.comesToSay("doctor", "cus_twice has the subscriptions")
		})
	}
}

// The round that finds the second subscription comes before the usage, and the next one is an hour away.
func TestUsageThatIsHeldBetweenRoundsIsShownOnceWithItsAmount(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, readmeMeters)
			d.subscribe(0, "twice", "flexible", "tokens")
			d.subscribe(time.Hour, "twice", "flexible", "tokens")
			d.work()
			d.db.Exec(t, `UPDATE weir.audits SET next_at = now() + interval '1 hour' WHERE kind = 'periods/stripe'`)
			d.env = append(d.env, "WEIR_RECONCILE_INTERVAL=1h")
			w := watchRelay(d.cli)
			record(d, time.Since(d.zero), "twice", 100)
			awaitTrue(t, d.db, `SELECT FROM weir.deliveries d WHERE `+onpurpose.DoubledSQL)
			record(d, time.Since(d.zero), "twice", 200) // as raw usage, it gathers behind the held item
			d.db.Exec(t, anHourPassesSQL)
			pgtest.Eventually(t, 2*time.Minute, func() error {
				queue := w.get(w.console + "/queue")
				if !strings.Contains(queue, "300 of tokens is held back") || !strings.Contains(w.get(w.metrics+"/metrics"), `severity="ticket"`) {
					return fmt.Errorf("the console or the gauge lacks the ticket:\n%s", mainOf(queue))
				}
				return nil
			})
			w.outputs().showOnce(t, hold{code: "payers.two_subscriptions", amount: "300"})
			d.run("status", "--json").omits("delayed.doubled")

			record(d, time.Since(d.zero), "twice", 7)
			d.comesToSay("explain cus_twice", "307 less  weir holds this usage, because two subscriptions")
			d.run("explain", "cus_twice").wants(exitOK, "payers.two_subscriptions").omits(" 300 ", " 100 ")
		})
	}
}
