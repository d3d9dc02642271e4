package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// risingValuesSQL enqueues the values 1 to 5 of the meter $1 for so many customers, all with one timestamp.
const risingValuesSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 't', concat($1::text, c, '/', v), 'test',
       jsonb_build_object('customer', 'cus_' || c, 'meter', $1::text, 'value', v::text, 'timestamp', now())
  FROM generate_series(1, $2) c, generate_series(1, 5) v
 ORDER BY v, c`

// sendsUntil runs a relay until a query returns a row.
func (s *subscribed) sendsUntil(sql string) {
	s.t.Helper()
	s.sandbox.SetTime(s.zero.Add(hoursBack))
	ctx, stop := context.WithCancel(s.t.Context())
	done := make(chan *result, 1)
	go func() {
		done <- s.runContext(ctx, "run", "--set", "http.listen=off", "--set", "replication.enabled=false",
			"--set", "relay.poll_interval=50ms", "--set", "policy.backoff_base=200ms")
	}()
	defer func() {
		stop()
		<-done
	}()
	awaitTrue(s.t, s.db, sql)
}

func (s *subscribed) failsCalls(match fault.Match) {
	match.Method = http.MethodPost
	match.PathPrefix = "/v1/billing/meter_events"
	_, err := s.sandbox.AddFault(fault.Rule{Match: match, Action: fault.Action{Kind: fault.Fail}})
	must(err)
}

func TestRetryOfALastValueIsNotOvertaken(t *testing.T) {
	pgtest.Long(t)
	for name, settings := range map[string]string{
		"without a setting": "{}",
		"as in the guide":   "usage: {meters: {disk: {aggregate: last, repeat: false}}}",
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			configure(t, s.cli, settings)
			var want []string
			for c := 1; c <= 8; c++ {
				s.subscribe(0, fmt.Sprint(c), "classic", "disk")
				want = append(want, fmt.Sprint(c, "[{5}]"))
			}
			s.failsCalls(fault.Match{Every: 5, First: 40})
			s.db.Exec(t, risingValuesSQL, "disk", len(want))
			s.sendsUntil(`SELECT FROM weir.deliveries HAVING count(accepted_at) = 40`)
			s.invoiced(strings.Join(want, " "))
		})
	}
}

// One row of a sum keeps failing, and a downgrade is dated tomorrow.
func TestOnlyLastValuesWaitForEachOther(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	configure(t, s.cli, "{}")
	s.subscribe(0, "1", "classic", "tokens")
	s.subscribe(0, "1", "classic", "disk")
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 't', meter, 'test', jsonb_build_object('customer', 'cus_1', 'meter', meter, 'value', '100', 'timestamp', now() + ahead)
		  FROM (VALUES ('tokens', interval '0'), ('disk', '20 hours')) v (meter, ahead)`)
	var identity string
	must(s.db.Pool().QueryRow(t.Context(), `SELECT encode(identity, 'hex') FROM weir.outbox WHERE subject_ref = 'tokens'`).Scan(&identity))
	s.failsCalls(fault.Match{Identifier: "weir_" + identity})
	s.db.Exec(t, risingValuesSQL, "tokens", 1)
	s.db.Exec(t, risingValuesSQL, "disk", 1)
	s.sendsUntil(`SELECT FROM weir.deliveries HAVING count(accepted_at) = 10`)
	s.invoiced("1[{15}] 1[{5}]")
}
