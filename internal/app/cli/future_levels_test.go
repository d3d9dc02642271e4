package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// seated is a customer in the middle of a month, whose meter has had 5 seats.
type seated struct {
	*subscribed
	ahead time.Time // ten days, within that month
}

func newSeated(t *testing.T, aggregate string) seated {
	s := seated{subscribed: newMonthlyPayer(t, `SELECT`, ""), ahead: time.Now().AddDate(0, 0, 10).Truncate(time.Second)}
	formula := "sum"
	if strings.HasPrefix(aggregate, "last") {
		formula = "last"
	}
	meter := s.ask(0, http.MethodPost, "/v1/billing/meters", "display_name=s&event_name=seats&default_aggregation[formula]="+formula)
	price := s.ask(0, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p"+
		"&recurring[interval]=month&recurring[usage_type]=metered&recurring[meter]="+meter.ID)
	s.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_s&items[0][price]="+price.ID)
	s.sandbox.SetTime(time.Now().Add(time.Minute))
	configure(t, s.cli, "usage: {meters: {seats: {aggregate: "+aggregate+"}}}")
	s.record(5, time.Now().Add(-2*time.Hour))
	return s
}

// record records so many seats, each with a key, and has them sent.
func (s seated) record(seats int, at time.Time) {
	s.db.Exec(s.t, `INSERT INTO weir.usage (tenant_key, meter, value, key, at)
		SELECT 'cus_s', 'seats', $1::int, person, $2 FROM generate_series(1, $1) person`, seats, at)
	s.run("run", "--once", "--flush")
	s.has("0", `SELECT count(*)::text FROM weir.deliveries WHERE accepted_at IS NULL`)
}

func (s seated) isNamed(want bool) {
	s.t.Helper()
	if checks := s.run("doctor").stdout; strings.Contains(checks, "dated in the future") != want {
		s.t.Errorf("weir doctor says\n%s", checks)
	}
}

func TestFutureRowOfAMaximumIsHeldUntilItIsCorrected(t *testing.T) {
	pgtest.Long(t)
	for name, wrong := range map[string]int{"too high": 90, "too low": 3, "right": 12} {
		t.Run(name, func(t *testing.T) {
			s := newSeated(t, "max, repeat: true")
			s.record(wrong, s.ahead)
			s.record(12, time.Now())
			s.has("cus_s 5", sentSQL)
			s.run("doctor").wants(exitFindings, "dated in the future", "weir usage correct")
			at := s.ahead.UTC().Format(time.RFC3339)
			s.run("usage", "write-off", "--held", "future").wants(exitFailed, "no held usage matches")

			correct := []string{"usage", "correct", "--tenant", "cus_s", "--meter", "seats", "--at", at, "--to", "12"}
			s.yes(append(correct, "--reason", "a wrong day")...).wants(exitOK)
			s.record(12, time.Now())
			s.run(correct...).wants(exitFailed, "no window has a higher maximum")
			s.isNamed(false)
			s.record(14, time.Now())
			s.run("usage", "audit").wants(exitOK)
			s.invoicedAtTheMonthsEnd("a[{0}] s[{14}]")
		})
	}
}

// The rows are dropped before or after the real 12 come, and nothing of them is left to count later.
func TestFutureRowsCanBeDropped(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct {
		aggregate string
		years     int
		dropFirst bool
	}{
		"a level in this period":   {aggregate: "last, repeat: true"},
		"a level, dropped at once": {aggregate: "last, repeat: true", dropFirst: true},
		"a level in a year":        {aggregate: "last, repeat: false", years: 1},
		"a maximum in a year":      {aggregate: "max, repeat: true", years: 1},
		"keys in a year":           {aggregate: "unique", years: 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSeated(t, c.aggregate)
			s.record(90, s.ahead.AddDate(c.years, 0, 0))
			if !c.dropFirst {
				s.record(12, time.Now())
			}
			s.run("doctor").wants(exitFindings, "dated in the future", "weir usage write-off --held future")
			drop := []string{"usage", "write-off", "--held", "future"}
			s.yes(append(drop, "--reason", "a wrong day")...).wants(exitOK, "90")
			s.run(drop...).wants(exitFailed, "no held usage matches")
			s.record(12, time.Now())
			s.isNamed(false)
			s.has("0", `SELECT ((SELECT count(*) FROM weir.windows WHERE last_at > now()) + count(*))::text FROM weir.seen WHERE from_at > now()`)
			s.run("usage", "audit").wants(exitOK)
			s.invoicedAtTheMonthsEnd("a[{0}] s[{12}]")
		})
	}
}

func TestFutureKeyDelaysNoOther(t *testing.T) {
	pgtest.Long(t)
	s := newSeated(t, "unique")
	s.record(6, s.ahead)
	s.record(12, time.Now())
	s.isNamed(false)
	s.invoicedAtTheMonthsEnd("a[{0}] s[{12}]")
}
