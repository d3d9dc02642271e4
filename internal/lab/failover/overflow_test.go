//go:build linux

package failover

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/process"
)

var seed = flag.Uint64("seed", 1, "decides the customers and values of TestNewPrimaryUnderOverflow")

// The primary changes while outbox rows take Stripe's stream. Each story ends at the invoices.
func TestNewPrimaryUnderOverflow(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	var all sync.WaitGroup
	for name, play := range map[string]func(*busyScene){
		"planned_switchover":      plannedSwitchover,
		"loses_a_second":          losesASecond,
		"loses_a_change_of_route": losesAChangeOfRoute,
		"loses_part_of_a_row":     losesPartOfARow,
		"partition":               partition,
		"busy_hour":               busyHour,
		"loses_a_whole_relay":     losesAWholeRelay,
	} {
		all.Go(func() { t.Run(name, func(t *testing.T) { play(newBusyScene(t, program, *seed)) }) })
	}
	all.Wait()
}

const (
	hasGap    = `SELECT gaps <> '{}' FROM weir.home`
	quickSums = "WEIR_RECONCILE_GRACE=3s"
)

// Nothing is lost, so no row waits, and usage from before is sent as ever.
func plannedSwitchover(s *busyScene) {
	s.startRelays(2)
	s.load()
	s.awaitStreamed(40)
	check(s.t, s.primary.ShutDown())
	s.promote()
	stop := s.load()
	s.lead()
	promoted := time.Now()
	s.within(30*time.Second, "the rows from around the switchover are sent", func() error {
		return s.holds(`SELECT bool_and(state IN ('accepted', 'confirmed')) FROM weir.items WHERE inserted_at < $1`, promoted.Add(time.Second))
	})
	s.awaitStreamed(20)
	stop()
	s.burst(300, 20*time.Hour)
	s.within(time.Minute, "yesterday's usage is sent", s.allAccepted)
	if s.holds(hasGap) == nil {
		s.t.Error("weir.home has a gap")
	}
	s.within(patience, "status only notes the former primary's slot", func() error {
		if out := s.status(); !strings.Contains(out, "Nothing needs you") || !strings.Contains(out, "pg_drop_replication_slot") {
			return errors.New(out)
		}
		return nil
	})
	s.checkInvoices(true)
}

// Stripe has rows that the database has lost, in the same hours as rows whose claims it has lost.
func losesASecond(s *busyScene) {
	s.env = append(s.env, quickSums)
	s.startRelays(2)
	stop := s.load()
	s.awaitStreamed(40)
	stop()
	s.within(patience, "all is sent", s.allAccepted)
	// The standby gets rows that no relay can claim yet.
	s.exec(`INSERT INTO weir.lane_controls (exporter, paused_at, paused_by, pause_reason) VALUES ('stripe', now(), 'test', 'test')
	        ON CONFLICT (exporter) DO UPDATE SET paused_at = now(), paused_by = 'test', pause_reason = 'test'`)
	s.burst(60, 0)
	s.cutOff()
	const resume = `UPDATE weir.lane_controls SET paused_at = NULL, paused_by = NULL, pause_reason = NULL`
	s.exec(resume)
	s.load()
	s.awaitStreamed(40)
	check(s.t, s.primary.Kill())
	killed := time.Now()
	s.promote()
	s.exec(resume)
	s.burst(40, 0) // before any relay has found the new primary
	s.lead()
	s.awaitSums()
	check(s.t, s.holds(hasGap))
	check(s.t, s.holds(`SELECT count(*) = 40 AND bool_and(d.cleared_at IS NULL AND d.streamed IS NOT NULL)
	                      FROM weir.deliveries d JOIN weir.outbox o USING (id) WHERE o.inserted_at > $1`, killed))
	s.checkInvoices(false)
}

// awaitSums waits until all rows are accepted. Nobody may be called meanwhile.
func (s *busyScene) awaitSums() {
	s.within(patience, "the sums have decided", func() error {
		check(s.t, s.holds(`NOT EXISTS (SELECT FROM weir.deliveries WHERE attention)`))
		return s.allAccepted()
	})
	s.within(time.Minute, "nobody is paged", func() error {
		if out := s.status(); !strings.Contains(out, "Usage flows") || strings.Contains(out, "you now") {
			return errors.New(out)
		}
		return nil
	})
}

// The standby has a claim for the stream. The stream refuses that batch, and its rows go as single calls.
func losesAChangeOfRoute(s *busyScene) {
	s.env = append(s.env, quickSums)
	s.startRelays(2)
	stop := s.load()
	s.awaitStreamed(20)
	arrived, isCutOff := make(chan struct{}), make(chan struct{})
	arrives := sync.OnceFunc(func() { close(arrived) })
	s.onStream.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrives()
		select {
		case <-isCutOff:
		case <-r.Context().Done():
		}
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"error": {"type": "rate_limit", "code": "rate_limit", "message": "Too many requests."}}`)
	})))
	select {
	case <-arrived:
	case <-time.After(patience):
		s.t.Fatal("no batch has come")
	}
	stop()
	s.cutOff()
	close(isCutOff)
	s.within(patience, "the rows have gone singly", s.allAccepted)
	s.onStream.Store(nil)
	check(s.t, s.primary.Kill())
	s.promote()
	check(s.t, s.holds(`EXISTS (SELECT FROM weir.deliveries WHERE state = 'leased' AND streamed)`))
	s.lead()
	s.awaitSums()
	s.checkInvoices(true)
}

// The standby lists no relay. One starts after it was cut off, sends its rows, and dies with the primary.
func losesAWholeRelay(s *busyScene) {
	s.env = append(s.env, quickSums)
	s.startRelays(1)
	check(s.t, s.relays[0].Stop())
	s.relays = nil
	s.burst(200, 0)
	s.cutOff()
	s.startRelays(1)
	s.within(patience, "all is sent", s.allAccepted)
	check(s.t, s.holds(`EXISTS (SELECT FROM weir.deliveries WHERE streamed)`))
	check(s.t, s.relays[0].Kill())
	s.relays = nil
	check(s.t, s.primary.Kill())
	s.promote()
	s.lead()
	s.startRelays(1)
	s.awaitSums()
	s.checkInvoices(true)
}

// The lost history has sent one of a customer's two rows by a single call, and a row that is lost. Once Stripe has
// taken the first for a repeat, the other is more than the sum lacks.
func losesPartOfARow(s *busyScene) {
	s.env = append(s.env, quickSums)
	s.startRelays(1)
	check(s.t, s.relays[0].Stop())
	s.relays = nil
	at := time.Now().Add(-time.Minute)
	sell := func(ref string, value int64) {
		s.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		        VALUES ('cus_1', $1, 'live', jsonb_build_object('customer', 'cus_1', 'meter', 'sales', 'value', $2::bigint::text, 'timestamp', $3::timestamptz))`,
			ref, value, at)
		s.committed["cus_1"] += value
	}
	sell("sent", 100)
	sell("unsent", 170)
	s.cutOff()
	s.exec(`UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() + interval '1 hour'
	         WHERE id = (SELECT id FROM weir.outbox WHERE subject_ref = 'unsent')`)
	sell("lost", 90)
	s.env = append(s.env, "WEIR_LANES_STRIPE_STREAM=false")
	s.startRelays(1)
	s.env = s.env[:len(s.env)-1]
	s.within(patience, "two rows are sent", func() error { return s.holds(`SELECT count(*) = 2 FROM weir.deliveries WHERE state = 'accepted'`) })
	check(s.t, s.relays[0].Kill())
	s.relays = nil
	check(s.t, s.primary.Kill())
	s.promote()
	s.lead()
	s.startRelays(1)
	s.awaitSums()
	check(s.t, s.holds(`SELECT count(*) = 2 FROM weir.outbox WHERE starts_with(subject_ref, 'rest-of/')`))
	s.checkInvoices(true)
}

// A relay and the standby lose the primary together. Beside the primary, a new relay sends the standby's rows.
func partition(s *busyScene) {
	s.env = append(s.env, quickSums)
	s.startRelays(1)
	s.burst(20, 0)
	s.within(patience, "all is sent", s.allAccepted)
	nowhere, err := process.FreeAddress()
	check(s.t, err)
	s.name.Lead(nowhere)
	s.within(patience, "the relay is cut off", func() error {
		return s.holds(`NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename IN ('weir_relay', 'weir_stream'))`)
	})
	s.burst(200, 0)
	s.cutOff()
	newcomer := s.start(s.primary.address, s.primary.address)
	s.within(patience, "the newcomer has sent all", s.allAccepted)
	check(s.t, newcomer.Kill())
	s.relays = s.relays[:1]
	check(s.t, s.primary.Kill())
	s.promote()
	s.lead()
	s.awaitSums()
	check(s.t, s.holds(hasGap))
	s.checkInvoices(true)
}

// No relay sees the switchover, so rows wait for the sums. Their customers stay busy for many times the grace, and the sums
// then have rows that weir can't count on yet.
func busyHour(s *busyScene) {
	s.env = append(s.env, "WEIR_RECONCILE_GRACE=1s")
	s.startRelays(1)
	check(s.t, s.relays[0].Stop())
	s.relays = nil
	s.burst(40, 0)
	check(s.t, s.primary.ShutDown())
	s.promote()
	s.lead()
	stop := s.load()
	s.startRelays(1)
	s.within(patience, "the load has outlasted four questions", func() error {
		return s.holds(`SELECT gaps <> '{}' AND since < now() - interval '20 seconds' FROM weir.home`)
	})
	stop()
	s.awaitSums()
	s.checkInvoices(true)
}
