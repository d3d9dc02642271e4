package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const smallLimit = "usage:\n  meters: {tokens: {max_value: 1000}}\n"

// newSmallLimit has billed 1,000 tokens, with a max_value of as many.
func newSmallLimit(t *testing.T) *staffed {
	pgtest.Long(t)
	s := newStaffed(t, smallLimit)
	s.commits(valuesInUsage, "1000")
	s.sendsAll()
	return s
}

// recordsAlike records raw events that all have the time of the first usage.
func (s *staffed) recordsAlike(events map[string]int) {
	for id, value := range events {
		s.db.Exec(s.t, `SELECT weir.record_usage('cus_a', 'tokens', $1::int, $2, (SELECT min(at) FROM weir.usage))`, value, id)
	}
	s.relay.run("run", "--once", "--flush")
}

// settling returns the arguments that decide about a waiting event with some value.
func (s *staffed) settling(value int, more ...string) []string {
	var id string
	must(s.db.Pool().QueryRow(s.t.Context(), `SELECT min(id)::text FROM weir.large_events WHERE state = 'waiting' AND value = $1`, value).Scan(&id))
	return append([]string{"usage", "settle", "--why", "max_value", "--reason", "read the logs", "--id", id}, more...)
}

func (s *staffed) stillWait(values string) {
	s.t.Helper()
	s.relay.run("run", "--once", "--flush")
	s.has(values, `SELECT coalesce(string_agg(value::text, ' ' ORDER BY value), '') FROM weir.large_events WHERE state = 'waiting'`)
}

func TestCorrectionReleasesNoOtherLargeEvent(t *testing.T) {
	oneIsBilled := func(t *testing.T) *staffed {
		s := newSmallLimit(t)
		s.recordsAlike(map[string]int{"input": 5000, "output": 5500})
		s.operator.yes(s.settling(5000)...).wants(exitOK)
		s.stillWait("5500")
		return s
	}
	t.Run("an exact refund", func(t *testing.T) {
		s := oneIsBilled(t)
		s.operator.yes(refundOf("input")...).wants(exitOK, "The refund of 5,000 tokens is recorded")
		s.stillWait("5500")
		if c := s.waits("usage.max_value", 5500); strings.Contains(c.Text, "correction") {
			t.Errorf("the refund is taken for a correction of the other event: %s", c.Text)
		}
		s.invoicedAtTheMonthsEnd("a[{1000}]")
	})
	t.Run("a correction that fits both", func(t *testing.T) {
		s := oneIsBilled(t)
		s.recordsAlike(map[string]int{"input/correction": -4800})
		s.stillWait("-4800 5500")
		s.operator.run("status").wants(exitOK, "(and a refund of 4,800)")
		s.operator.yes(s.settling(-4800)...).wants(exitOK)
		s.stillWait("5500")
		s.invoicedAtTheMonthsEnd("a[{1200}]")
	})
}

func TestLargeLookAlikesAreRefundedOnlyIfAllAreBilled(t *testing.T) {
	oneIsBilled := func(t *testing.T) *staffed {
		s := newSmallLimit(t)
		s.recordsAlike(map[string]int{"first": 5000, "second": 5000})
		s.operator.yes(s.settling(5000)...).wants(exitOK)
		s.stillWait("5000")
		return s
	}
	refusesBoth := func(s *staffed) {
		for _, id := range []string{"first", "second"} {
			s.operator.run(refundOf(id)...).wants(exitFailed, "can't tell whether the event is billed")
		}
	}
	t.Run("the twin is dismissed", func(t *testing.T) {
		s := oneIsBilled(t)
		refusesBoth(s)
		s.operator.yes(s.settling(5000, "--dismiss")...).wants(exitOK)
		refusesBoth(s)
		s.stillWait("")
		s.invoicedAtTheMonthsEnd("a[{6000}]")
	})
	t.Run("the application takes one back", func(t *testing.T) {
		s := oneIsBilled(t)
		s.recordsAlike(map[string]int{"one less": -5000})
		s.stillWait("-5000 5000")
		s.operator.yes(s.settling(-5000)...).wants(exitOK)
		s.stillWait("5000")
		s.invoicedAtTheMonthsEnd("a[{1000}]")
	})
	t.Run("the twin is billed", func(t *testing.T) {
		s := oneIsBilled(t)
		s.operator.yes(s.settling(5000)...).wants(exitOK)
		s.stillWait("")
		s.operator.yes(refundOf("first")...).wants(exitOK, "is recorded")
		s.stillWait("")
		s.invoicedAtTheMonthsEnd("a[{6000}]")
	})
}

func TestUnbilledLargeEventIsOnNoInvoice(t *testing.T) {
	s := newSmallLimit(t)
	isUnbilled := func(why string) {
		t.Helper()
		s.operator.run("explain", "large").wants(exitOK, why).omits("is on invoice", "goes on the next invoice")
		s.operator.run(refundOf("large")...).wants(exitFailed, "Nobody has paid")
		s.run("explain", "cus_a", "--items", "--csv").omits("5000", "Adjustment")
	}
	s.commits(`SELECT weir.record_usage('cus_a', 'tokens', 5000, 'large'), weir.record_usage('cus_a', 'tokens', 5)`)
	isUnbilled("no relay has counted it")
	s.stillWait("5000")
	isUnbilled("you have to decide")
	s.operator.yes(s.settling(5000, "--dismiss")...).wants(exitOK)
	isUnbilled("has given it up")
	s.invoicedAtTheMonthsEnd("a[{1005}]")
}

func TestSmallCorrectionOfALargeEventIsNamed(t *testing.T) {
	const named = "correction of -900, which is already billed. If you bill the event too, the two add up to 600"
	namesIt := func(s *staffed, code string) {
		s.t.Helper()
		if c := s.waits(code, 1500); !strings.Contains(c.Text, named) {
			s.t.Errorf("the problem doesn't name the correction: %s", c.Text)
		}
	}
	t.Run("raw usage", func(t *testing.T) {
		s := newSmallLimit(t)
		s.recordsAlike(map[string]int{"large": 1500, "large/correction": -900})
		s.commits(valuesInUsage, "-1") // of another time
		s.stillWait("1500")
		namesIt(s, "usage.max_value")
		s.operator.run(s.settling(1500, "--dismiss")...).wants(exitOK, "correction of -900", "add up to 600")
		s.operator.yes(s.settling(1500)...).wants(exitOK)
		s.sendsAll()
		s.invoicedAtTheMonthsEnd("a[{1599}]")
	})
	for name, correction := range map[string]struct{ ref, later string }{
		"an outbox row of the same time": {"less", "0"},
		"an outbox row by its name":      {"large:correction", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSmallLimit(t)
			s.commits(`
				SELECT weir.enqueue('cus_a', ref, 'test', payload => jsonb_build_object(
				       'customer', 'cus_a', 'meter', 'tokens', 'value', value, 'timestamp', now() + later * interval '1 s'))
				  FROM (VALUES ('large', 1500, 0), ('%s', -900, %s), ('other', -1, 2)) v (ref, value, later)`, correction.ref, correction.later)
			s.relay.run("run", "--once")
			namesIt(s, "reason.items")
			s.operator.run("abandon", "--reason-code", "max_value").wants(exitOK, "Is it corrected already?", "-900", "600")
			s.operator.run("replace", "--reason-code", "max_value", "--payload", `{"value":"1400"}`).wants(exitOK, "Not yet", "quarantined again")
			s.operator.run("replace", "--reason-code", "max_value", "--payload", `{"value":"1000"}`).wants(exitOK).omits("Not yet", "quarantined again")
			s.operator.confirm("it is corrected", "requeue", "--reason-code", "max_value").wants(exitOK)
			s.sendsAll()
			s.invoicedAtTheMonthsEnd("a[{1599}]")
		})
	}
}
