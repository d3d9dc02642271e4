package cli

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Each account would bill the level for the whole period.
func TestLastLevelStaysInItsAccount(t *testing.T) {
	pgtest.Long(t)
	disk := func(lane string) string { return "meters: {disk: {aggregate: last, repeat: true, lane: " + lane + "}}" }
	for name, slip := range map[string]oneLane{
		"another lane":    {"billing", "key: sk_test_other", disk("billing")},
		"another account": {"stripe", "key: sk_test_other, account: acct_other", disk("stripe")},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRedeployed(t)
			r.subscribe(0, "c", "classic", "disk")
			usual := oneLane{"stripe", ownKey, disk("stripe")}
			r.deploy(usual)
			r.use(time.Hour, "c", "disk", 10)
			r.work()

			r.deploy(slip)
			r.use(2*time.Hour, "c", "disk", 12)
			if slip.lane == usual.lane { // the meter can't keep its account
				r.run("run", "--once", "--flush").wants(exitFailed, `"lane: stripe"`, "weir usage cutover")
				r.run("doctor", "--offline").wants(exitFindings, "relays don't start")
			} else {
				r.keepsItsMeters(`"lane: stripe"`, "weir usage cutover")
			}
			r.has("10", `SELECT sum((payload ->> 'value')::int)::text FROM weir.items WHERE state IN ('accepted', 'confirmed')`)

			r.deploy(usual)
			r.work()
			r.invoiced("c[{12}]")
		})
	}
}

func TestSlipInTheSettingsEndsNoSeats(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	const seats = "seats: {aggregate: max, repeat: true}"
	s.meters(seats)
	s.use(time.Minute, "c", "seats", 10)
	s.subscribe(time.Hour, "c", "classic", "seats")
	s.work()
	for _, slip := range []string{"aggregate: sum", "aggregate: unique", "aggregate: max, repeat: true, dimensions: [region]"} {
		s.meters("seats: {" + slip + "}")
		s.keepsItsMeters(`"aggregate: max" and "dimensions: []"`, `"end_levels_of: max"`)
	}
	s.meters(seats)
	s.work()
	s.invoiced("c[{10}]")

	s.meters("seats: {aggregate: sum, end_levels_of: max}")
	s.run("migrate", "up").wants(exitOK)
}

// An earlier release has stored both meters.
func TestStoredLastValuesShareNoEvent(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "c", "classic", "disk")
	const disk = "disk: {aggregate: last, repeat: true"
	s.meters(disk+", dimensions: [kind]}", "backups: {aggregate: last, repeat: true, event: other}")
	s.run("run", "--once")
	s.db.Exec(t, `UPDATE weir.meters SET payload = '{"meter": "disk"}' WHERE meter = 'backups'`)
	s.meters(disk+", dimensions: [kind]}", "backups: {aggregate: last, repeat: true, event: disk}")
	s.use(time.Hour, "c", "disk", 100)
	s.run("run", "--once", "--flush").wants(exitFailed, "its own event", "under one meter")
	s.run("migrate", "up").wants(exitFailed, "its own event")

	s.meters(disk + ", dimensions: [kind]}")
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('cus_c', 'disk', 5, $1, '{"kind": "backup"}')`,
		s.zero.Add(2*time.Hour))
	s.work()
	s.invoiced("c[{105}]")
}
