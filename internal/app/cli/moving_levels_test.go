package cli

import (
	"fmt"
	"strings"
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
				r.keepsItsMeters("usage is kept, but isn't billed")
			}
			r.keepsItsMeters(`"lane: stripe"`, "weir usage cutover")
			r.has("10", `SELECT sum((payload ->> 'value')::int)::text FROM weir.items WHERE state IN ('accepted', 'confirmed')`)

			r.deploy(usual)
			r.run("run", "--once").wants(exitOK)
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
	s.subscribe(time.Minute, "c", "classic", "tokens")
	const disk = "disk: {aggregate: last, repeat: true"
	s.meters(disk+", dimensions: [kind]}", "backups: {aggregate: last, repeat: true, event: other}")
	s.run("run", "--once")
	s.db.Exec(t, `UPDATE weir.meters SET payload = '{"meter": "disk"}' WHERE meter = 'backups'`)
	s.meters(disk+", dimensions: [kind]}", "backups: {aggregate: last, repeat: true, event: disk}", "tokens: {}")
	s.use(time.Hour, "c", "disk", 100)
	s.use(time.Hour, "c", "tokens", 7)
	s.sandbox.SetTime(time.Now())
	s.run("run", "--once", "--flush").wants(exitOK, "value for the setting event", "under one meter")
	s.run("migrate", "up").wants(exitOK, "QUESTION", "value for the setting event")
	s.has("tokens 7", `SELECT string_agg(concat_ws(' ', payload ->> 'meter', payload ->> 'value'), ', ') FROM weir.outbox`)

	s.meters(disk + ", dimensions: [kind]}")
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('cus_c', 'disk', 5, $1, '{"kind": "backup"}')`,
		s.zero.Add(2*time.Hour))
	s.work()
	s.invoiced("c[{105}] c[{7}]")
}

// volume records the level of cus_c's volume in a region.
func (d *invoicedDay) volume(at time.Duration, key, region string, level int) {
	d.db.Exec(d.t, `INSERT INTO weir.usage (tenant_key, meter, key, dimensions, value, at)
		VALUES ('cus_c', 'storage', $1, jsonb_build_object('region', $2::text), $3, $4)`, key, region, level, d.zero.Add(at))
}

// A volume of 100 is in "eu" for five hours, and in "us" for the last three of them. Another has 1 in "eu" all that time.
func TestKeyInASecondSeries(t *testing.T) {
	pgtest.Long(t)
	const meters = "usage: {meters: {storage: {aggregate: time_weighted, event: tokens, dimensions: [region], carry_forward: true%s}}}"
	for name, c := range map[string]struct {
		before, answer string
		ownEnd         bool // the producer records 0 for "eu" half an hour after the move
		resized        bool // "eu" gets 200 an hour after the move, so that "us" waits too
		want           string
	}{
		"the original is resized":  {answer: ", same_key: adds", resized: true, want: "c[{705}] c[{300}]"},
		"it has moved":             {answer: ", same_key: moves", want: "c[{505}] c[{0}]"},
		"it has got a replica":     {answer: ", same_key: adds", want: "c[{505}] c[{300}]"},
		"the producer ends it":     {ownEnd: true, want: "c[{555}] c[{0}]"},
		"the answer stands, moves": {before: ", same_key: moves", want: "c[{505}] c[{0}]"},
		"the answer stands, adds":  {before: ", same_key: adds", want: "c[{805}] c[{0}]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure(fmt.Sprintf(meters, c.before))
			d.subscribe(0, "c", "classic", "tokens")
			d.volume(d.fullHour(1), "a", "eu", 100)
			d.volume(d.fullHour(1), "b", "eu", 1)
			d.volume(d.fullHour(3), "a", "us", 100)
			if c.resized {
				d.volume(d.fullHour(4), "a", "eu", 200)
			}
			d.volume(d.fullHour(6), "a", "us", 0)
			d.volume(d.fullHour(6), "a", "eu", 0)
			d.volume(d.fullHour(6), "b", "eu", 0)
			d.sendAt(8 * time.Hour)
			if c.ownEnd {
				d.volume(d.fullHour(3)+30*time.Minute, "a", "eu", 0)
				d.sendAt(9 * time.Hour)
			}
			d.compareNow()
			if asked := d.problemsOf("usage.same_key"); (len(asked) == 1) != (c.answer != "") {
				t.Errorf("the questions are %+v", asked)
			} else if asked != nil && !strings.Contains(asked[0].Text, " 1 key got") {
				t.Errorf("one key is in question: %s", asked[0].Text)
			}

			d.configure(fmt.Sprintf(meters, c.before+c.answer))
			d.sendAt(time.Since(d.zero))
			d.compareNow()
			if asked := d.problemsOf("usage.same_key"); asked != nil {
				t.Errorf("after the answer: %+v", asked)
			}
			d.run("usage", "audit").wants(exitOK)
			d.invoiced(c.want)
		})
	}
}
