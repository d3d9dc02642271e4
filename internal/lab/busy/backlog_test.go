package busy

import (
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/process"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

var backlogHours = flag.Int("backlog-hours", 100, "hours of the backlog, up to 720, each with 3,600 items")

// liveCustomers each get an item a second beside the backlog.
const liveCustomers = 200

// BenchmarkBacklog leaves the items of a customer unconfirmed for days. It measures weir reconcile over them, and then
// a relay that confirms and merges them while it counts and sends the raw usage of other customers.
func BenchmarkBacklog(b *testing.B) {
	quiet := 25 * time.Second
	if testing.Short() {
		*backlogHours = 1
		quiet = 2 * warmUp
	}
	c := openCompany(b, 1, time.Second, "stripe")
	end := c.leaveBacklog(*backlogHours)
	items := float64(*backlogHours * c.perWindow())
	b.Run("command", func(b *testing.B) {
		c.B = b
		for b.Loop() {
			took := c.run([]string{"WEIR_DATABASE_URL=" + stage.As(stage.OperatorRole, c.server.URL())}, "reconcile")
			if !strings.Contains(took.output, fmt.Sprint(*backlogHours, " agree")) {
				b.Fatal(took.output)
			}
			b.ReportMetric(float64(took.memory)/mebibyte, "MiB")
			b.ReportMetric(float64(took.cpu.Microseconds())/items, "CPU-µs/item")
		}
	})
	b.Run("relay", func(b *testing.B) {
		c.B = b
		c.catchUp(end, items, quiet)
	})
	c.B = b
}

// leaveBacklog writes accepted items, and gives Stripe the sum of each hour. It returns their end, which is four days ago.
func (c *company) leaveBacklog(hours int) time.Time {
	end := start.Add(time.Duration(hours) * time.Hour)
	c.exec(`ALTER TABLE weir.outbox DISABLE TRIGGER stage`)
	for hour := start; hour.Before(end); hour = hour.Add(time.Hour) {
		c.busyHour(hour)
		sum := c.number(`SELECT total FROM weir.windows WHERE from_at = $1`, hour)
		c.must(c.stripe.Call(http.MethodPost, "/v1/billing/meter_events", url.Values{
			"event_name": {"tokens"}, "timestamp": {fmt.Sprint(hour.Unix())},
			"payload[stripe_customer_id]": {name(1)}, "payload[value]": {fmt.Sprint(int64(sum))},
		}, &struct{}{}))
	}
	c.exec(`
ALTER TABLE weir.outbox ENABLE TRIGGER stage;
SET LOCAL session_replication_role = replica;
INSERT INTO weir.deliveries (id, exporter, state, from_state, attempts, lease_token, first_attempt_at, accepted_at, identity_hash)
SELECT id, exporter, 'accepted', 'leased', 1, 1, inserted_at, inserted_at, hashtextextended(encode(identity, 'hex'), 0) FROM weir.outbox`)
	c.exec(`VACUUM ANALYZE weir.outbox, weir.deliveries`)
	c.must(c.server.Clock.Jump(end.Add(4*day + 10*time.Minute)))
	return end
}

const warmUp = 5 * time.Second

// catchUp runs a relay, first without rounds. Its intervals are short, so that nobody waits an hour for the merging.
func (c *company) catchUp(end time.Time, items float64, quiet time.Duration) {
	const postponeRoundSQL = `UPDATE weir.reconcilers SET next_pass_at = now() + interval '5 s'`
	c.exec(postponeRoundSQL)
	var log strings.Builder
	relay, err := process.StartOther(c.command(&log, []string{"WEIR_RECONCILE_INTERVAL=5s", "WEIR_RETENTION_INTERVAL=5s"}, "run"))
	c.must(err)
	defer func() {
		if err := relay.Stop(); err != nil || c.Failed() {
			c.Errorf("%v\n%s", err, &log)
		}
	}()
	now := c.server.Clock.Now
	// use records usage until a condition holds.
	use := func(done func() bool) {
		for tick := time.Tick(100 * time.Millisecond); !done(); <-tick {
			c.must(relay.Ended())
			c.exec(`INSERT INTO weir.usage (tenant_key, meter, value)
				SELECT `+nameSQL+`, 'tokens', 1 FROM generate_series(2, 1 + $1::integer) n`, liveCustomers)
		}
	}
	withoutRounds := func(until time.Time) {
		use(func() bool {
			c.exec(postponeRoundSQL)
			return now().After(until)
		})
	}
	quietFrom := now().Add(warmUp)
	busyFrom := quietFrom.Add(quiet)
	withoutRounds(busyFrom)
	use(func() bool {
		if now().Sub(busyFrom) > 45*time.Minute {
			c.Fatalf("%v items aren't merged", c.unmerged(end))
		}
		// The window before a renewal, and the one after it, stay whole.
		merged := c.number(`SELECT count(*) FROM weir.merged_items`)
		return merged >= 0.99*float64(*backlogHours)
	})
	busy := now().Sub(busyFrom)
	withoutRounds(now().Add(warmUp))
	c.ReportMetric(0, "ns/op")
	took, err := relay.Cost()
	c.must(err)
	c.ReportMetric(float64(took.MaxRSS)/mebibyte, "MiB")

	// The live customers make as many items as the backlog has in this time. For the rest of it, the relay is quiet.
	share := min(1, busy.Seconds()/(items/liveCustomers))
	c.ReportMetric(100*share, "%-of-day-busy")
	for wait, sql := range map[string]string{"item": itemWaitsSQL, "usage": usageWaitsSQL} {
		for when, share := range map[string]float64{"quiet": 0, "busy": 1, "day": share} {
			p99, err := fetch.Value[float64](c.Context(), c.db, "find the p99", fmt.Sprintf(p99SQL, sql),
				quietFrom, busyFrom, busyFrom.Add(busy), share)
			c.must(err)
			c.ReportMetric(p99, wait+"-p99-ms-"+when)
		}
	}
}

const (
	itemWaitsSQL = `SELECT inserted_at AS at, accepted_at FROM weir.items`
	// Each row has the value 1. So a customer's nth row has arrived once its items add up to n.
	usageWaitsSQL = `
SELECT at, accepted_at
  FROM (SELECT tenant_key, at, row_number() OVER (PARTITION BY tenant_key ORDER BY at) AS n FROM weir.usage) u
  LEFT JOIN (SELECT tenant_key, accepted_at, generate_series(so_far - value + 1, so_far) AS n
               FROM (SELECT tenant_key, accepted_at, value, sum(value) OVER (PARTITION BY tenant_key ORDER BY id) AS so_far
                       FROM weir.items, LATERAL (SELECT (payload ->> 'value')::integer) v (value)
                      WHERE inserted_at > $1::timestamptz - interval '1 hour') i) i USING (tenant_key, n)`

	// p99SQL gives the waits from $2 to $3 the share $4, and those from $1 to $2 the rest.
	p99SQL = `
WITH waits AS (
    SELECT coalesce(accepted_at, now()) - at AS wait,
           CASE WHEN at >= $2 THEN $4::float8 ELSE 1 - $4::float8 END / count(*) OVER (PARTITION BY at >= $2) AS weight
      FROM (%s) w
     WHERE at BETWEEN $1 AND $3
)
SELECT 1000 * date_part('epoch', min(wait))
  FROM (SELECT wait, sum(weight) OVER (ORDER BY wait) AS below FROM waits) w
 WHERE below >= 0.99`
)
