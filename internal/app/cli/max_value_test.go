package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	limitedMeter   = "usage:\n  meters: {tokens: {max_value: 1000000}}\n"
	limitedFollows = limitedMeter + "  tables: {calls: {tenant: account, at: at, meters: {tokens: {}}}}\n"
	unixMillis     = 1_800_000_000_000

	valuesInOutbox = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 'cus_a', gen_random_uuid(), 'test',
		       jsonb_build_object('customer', 'cus_a', 'meter', 'tokens', 'value', v::text, 'timestamp', now())
		  FROM unnest('{%s}'::bigint[]) v`
	valuesInUsage = `SELECT weir.record_usage('cus_a', 'tokens', v) FROM unnest('{%s}'::bigint[]) v`
	valuesInTable = `INSERT INTO calls (tokens) SELECT unnest('{%s}'::bigint[])`
)

// usualAndLarge has usual events, which add up to more than max_value, a real large one, and a time in milliseconds.
var usualAndLarge = fmt.Sprint("70000, 1000000, 2000000, ", unixMillis)

func newLimited(t *testing.T, settings string) *staffed {
	s := newStaffed(t, limitedMeter)
	s.db.Exec(t, `ALTER TABLE calls ALTER tokens TYPE bigint; GRANT ALL ON calls, calls_id_seq TO PUBLIC`)
	if settings != limitedMeter {
		configure(t, s.cli, settings)
		s.run("migrate", "up").wants(exitOK)
		for _, c := range []*cli{s.relay, s.operator} {
			configure(t, c, settings)
		}
	}
	return s
}

// waits returns the case of a code, which must name the customer and the amount.
func (s *staffed) waits(code string, amount int64) *problem.Case {
	s.t.Helper()
	c := s.problem(code)
	if c == nil || c.Tenant != "cus_a" || !strings.Contains(c.Text, units.Thousands(fmt.Sprint(amount))) {
		s.t.Fatalf("want %s about %d of cus_a, got %+v", code, amount, c)
	}
	return c
}

func (s *staffed) hasBilled(want string) {
	s.t.Helper()
	if got := s.sandbox.Usage(); len(got) != 1 || fmt.Sprint(got[0].Value) != want {
		s.t.Fatalf("want %s at Stripe, got %+v", want, got)
	}
}

func TestLargeRawEventWaitsForAPerson(t *testing.T) {
	for name, way := range map[string]struct{ settings, record string }{
		"raw usage":        {limitedMeter, valuesInUsage},
		"a followed table": {limitedFollows, valuesInTable},
	} {
		t.Run(name, func(t *testing.T) {
			if way.settings == limitedFollows {
				pgtest.Long(t)
			}
			s := newLimited(t, way.settings)
			s.commits(way.record, usualAndLarge)
			s.relay.run("run", "--once", "--flush")
			s.hasBilled("1070000")
			s.has("1070000", `SELECT total::text FROM weir.usage_so_far('cus_a', 'tokens')`)
			s.run("usage", "audit", "--compare").wants(exitOK)

			events := s.waits("usage.max_value", unixMillis+2_000_000).Decisions
			if len(events) != 2 || events[0].Amount != fmt.Sprint(unixMillis) || events[1].Amount != "2000000" {
				t.Fatalf("want a decision about each event, got %+v", events)
			}
			settle := []string{"usage", "settle", "--why", "max_value", "--reason", "read the logs", "--id"}
			s.operator.yes(append(settle, events[0].Args["id"], "--dismiss")...).wants(exitOK)
			s.operator.yes(append(settle, events[1].Args["id"])...).wants(exitOK)
			for _, e := range events {
				s.operator.run(append(settle, e.Args["id"])...).wants(exitUsage, "no matching usage waits")
			}
			s.operator.run("usage", "settle", "--why", "max_value_dismissed").wants(exitUsage, "no matching usage waits")

			s.sendsAll()
			s.run("usage", "audit", "--compare").wants(exitOK)
			if c := s.problem("usage.max_value"); c != nil {
				t.Errorf("weir status still has %+v", c)
			}
			s.invoicedAtTheMonthsEnd("a[{3070000}]")
		})
	}
}

func TestLargeOutboxRowWaitsForAPerson(t *testing.T) {
	s := newLimited(t, limitedMeter)
	s.commits(valuesInOutbox, usualAndLarge+", -1000001")
	s.relay.run("run", "--once")
	s.hasBilled("1070000")
	s.waits("reason.items", unixMillis+2_000_000-1_000_001)

	s.operator.confirm("it is real", "requeue", "3").wants(exitOK)
	s.operator.confirm("a bug", "abandon", "4", "5").wants(exitOK)
	s.sendsAll()
	s.invoicedAtTheMonthsEnd("a[{3070000}]")
}

// Neither the attempt of a relay that has crashed nor the release of a hold says that a value is real.
func TestOnlyItsOwnRequeueLetsALargeItemPass(t *testing.T) {
	pgtest.Long(t)
	s := newLimited(t, limitedMeter)
	s.commits(valuesInOutbox, "5, 2000000, 3000000")
	s.db.Exec(t, `
		UPDATE weir.deliveries
		   SET state = 'leased', from_state = 'pending', attempts = 1, first_attempt_at = now(), lease_owner = 'dead',
		       lease_expires_at = now(), lease_token = lease_token + 1
		 WHERE id = 2`)
	s.operator.confirm("disputed", "hold", "3").wants(exitOK)
	s.operator.confirm("settled", "release", "3").wants(exitOK)
	s.relay.run("run", "--once")
	s.waits("reason.items", 5_000_000)

	s.operator.confirm("both are real", "requeue", "--reason-code", "max_value").wants(exitOK)
	s.sendsAll()
	s.invoicedAtTheMonthsEnd("a[{5000005}]")
}

// The correction of a large event is as large, and needs no person.
func TestCorrectedLargeEventIsBilledWithoutAQuestion(t *testing.T) {
	pgtest.Long(t)
	const correctsRaw = `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT tenant_key, meter, 1700 - value, at FROM weir.usage WHERE value > 70000`
	for name, c := range map[string]struct {
		settings, record, correct string
		answer                    []string
	}{
		"a row that waits":         {limitedFollows, valuesInTable, `UPDATE calls SET tokens = 1700 WHERE tokens > 70000`, nil},
		"a row that was dismissed": {limitedFollows, valuesInTable, `UPDATE calls SET tokens = 1700 WHERE tokens > 70000`, []string{"--dismiss"}},
		"an event that waits":      {limitedMeter, valuesInUsage, correctsRaw, nil},
		"an event that was billed": {limitedMeter, valuesInUsage, correctsRaw, []string{"--tenant", "cus_a"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLimited(t, c.settings)
			s.commits(c.record, fmt.Sprint("70000, ", unixMillis))
			s.relay.run("run", "--once", "--flush")
			if c.answer != nil {
				s.operator.yes(append([]string{"usage", "settle", "--why", "max_value", "--reason", "a guess"}, c.answer...)...).wants(exitOK)
				s.sendsAll()
			}
			s.db.Exec(t, c.correct)
			s.sendsAll()
			s.has("0", `SELECT (SELECT count(*) FROM weir.large_events) + (SELECT count(*) FROM weir.written_off_strays) || ''`)
			s.run("usage", "audit", "--compare").wants(exitOK)
			s.invoicedAtTheMonthsEnd("a[{71700}]")
		})
	}
}

// An operator who refunds a bad number that was billed before the limit isn't asked about the refund.
func TestRefundMayExceedMaxValue(t *testing.T) {
	pgtest.Long(t)
	s := newStaffed(t, "usage: {meters: {tokens: {}}}")
	s.commits(`SELECT weir.record_usage('cus_a', 'tokens', 70000), weir.record_usage('cus_a', 'tokens', %d, 'raw')`, unixMillis)
	s.commits(`SELECT weir.enqueue('cus_a', 'row', 'test', payload => jsonb_build_object(
		'customer', 'cus_a', 'meter', 'tokens', 'value', 5000000, 'timestamp', now()))`)
	s.sendsAll()
	configure(t, s.relay, limitedMeter)
	s.sendsAll()
	for _, event := range []string{"raw", "row"} {
		s.operator.yes("usage", "correct", "--event", event, "--reason", "a bug").wants(exitOK)
	}
	s.sendsAll()
	s.invoicedAtTheMonthsEnd("a[{70000}]")
}

// An invoice that lacks a waiting event isn't equal. The policy bills the event on the next one, but only once a person has.
func TestInvoiceThatLacksALargeEventDiffers(t *testing.T) {
	pgtest.Long(t)
	for name, answer := range map[string]struct {
		flags    []string
		invoiced int
	}{
		"billed":    {nil, 2_070_000},
		"dismissed": {[]string{"--dismiss"}, 70_000},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {meters: {tokens: {max_value: 1000000, carry_forward: true, write_off_up_to: 5000000}}}")
			d.subscribe(0, "a", "flexible", "tokens")
			d.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 'cus_a', 'tokens', unnest('{70000,2000000}'::int[]), $1`,
				d.zero.Add(time.Hour))
			d.sendAt(2 * time.Hour)
			d.compareNow()
			d.compareNow()
			d.run("invoices").wants(exitFindings, "2000000 too little", "0 equal")

			d.yes(append([]string{"usage", "settle", "--why", "max_value", "--reason", "read the logs"}, answer.flags...)...).wants(exitOK)
			for range 3 {
				d.run("run", "--once", "--flush")
				d.compareNow()
			}
			d.asksNothing()
			if got := d.invoicedInAll()["cus_a"]; got != answer.invoiced {
				t.Errorf("%d are invoiced, want %d", got, answer.invoiced)
			}
		})
	}
}

func TestMisnamedDimensionIsBilledAndNamed(t *testing.T) {
	const (
		raw = `INSERT INTO weir.usage (tenant_key, meter, value, dimensions) SELECT 'cus_a', 'tokens', 10, jsonb_array_elements('%s')`
		row = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
			SELECT 'cus_a', gen_random_uuid(), 'test',
			       jsonb_build_object('customer', 'cus_a', 'meter', 'tokens', 'value', 10, 'timestamp', now(), 'dimensions', d)
			  FROM jsonb_array_elements('%s') d`
	)
	for name, record := range map[string]string{"raw usage": raw, "outbox rows": row} {
		t.Run(name, func(t *testing.T) {
			if record == row {
				pgtest.Long(t)
			}
			s := newStaffed(t, "usage: {meters: {tokens: {dimensions: [model]}}}")
			s.commits(record, `[{"model": "large", "region": "eu"}, {"region": "eu"}, {}]`)
			s.sendsAll()
			if c := s.problem("usage.misnamed_dimension"); c != nil {
				t.Errorf("a dimension that is left out is no mistake, but weir status has %+v", c)
			}
			s.commits(record, `[{"modle": "small"}, {"modle": "large", "region": "eu"}]`)
			s.sendsAll()
			s.operator.run("status").wants(exitOK, "2 events", `"modle"`, `"model"`)

			withModel := 0
			for _, e := range s.sandbox.Ledger() {
				if e.Dimensions["model"] == "large" {
					withModel++
				}
			}
			if withModel != 1 {
				t.Errorf("want one event with a model, got %+v", s.sandbox.Ledger())
			}
			s.invoicedAtTheMonthsEnd("a[{50}]")
		})
	}
}
