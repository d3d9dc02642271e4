package cli

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// lostUsage is an hour in which a lost history has sent 80. The database has kept 30 of that, and has sent it under the
// same identifier. The rows of the other 50 are lost.
type lostUsage struct{ *metronomeSite }

func loseUsage(t *testing.T) lostUsage {
	m := onMetronome(t, "usage: {meters: {tokens: {lane: billing, grace: 1ms}}}\n", metronome.Summing("tokens"))
	m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"cus_1"}})
	m.run("run", "--once").wants(exitOK)
	m.failsOver(nil)
	happens(t, m.db, m.hour, "tokens", "30")
	var ref string
	m.sandbox.Refuse(http.StatusBadGateway, metronome.Ingest)
	pgtest.Eventually(t, time.Minute, func() error {
		m.run("run", "--once")
		return m.db.Pool().QueryRow(t.Context(), `SELECT subject_ref FROM weir.items`).Scan(&ref)
	})
	m.sandbox.Refuse(0, metronome.Ingest)
	m.failsOver(map[string]metronome.Event{
		ref: {CustomerID: "cus_1", EventType: "tokens", Timestamp: m.hour, Properties: map[string]string{"value": "80"}},
	})
	m.reaches(m.db, ref+" accepted", "run", "--once")
	return lostUsage{m}
}

// bills waits until the hour is corrected, and the provider has a sum.
func (m lostUsage) bills(want int) {
	m.t.Helper()
	pgtest.Eventually(m.t, time.Minute, func() error {
		m.run("run", "--once")
		m.db.Exec(m.t, `UPDATE weir.drifts SET next_check_at = now()`)
		m.run("reconcile", "--apply")
		sum := 0
		for _, e := range m.sandbox.Ledger() {
			var value int
			if _, err := fmt.Sscan(e.Properties["value"], &value); err != nil {
				return err
			}
			sum += value
		}
		if sum != want {
			return fmt.Errorf("the provider has %d, want %d", sum, want)
		}
		return m.db.Pool().QueryRow(m.t.Context(), `SELECT FROM weir.acknowledgements`).Scan()
	})
}

// The application records its lost rows again, so weir only takes back what the provider has twice. That needs nobody.
func TestRefundOfUsageThatIsBackNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := loseUsage(t)
	happens(t, m.db, m.hour, "tokens", "50")
	m.bills(80)
	neverSays(t, m.run("status", "--json"), "doubt.refund")
	neverSays(t, m.run("doctor", "--offline", "--json"), "doubt.refund")
}

// The warning stays while rows are missing, and ends with the last one. So nobody is led to record them twice.
func TestRefundWarningEndsOnceTheUsageIsBack(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := loseUsage(t)
	m.bills(30)
	m.run("status").wants(exitOK, "usage was probably lost", "Don't simply record the amount")
	neverSays(t, m.run("status", "--json"), `"amount": "50"`)

	happens(t, m.db, m.hour, "tokens", "20")
	happens(t, m.db, time.Now(), "tokens", "500")
	m.run("status").wants(exitOK, "usage was probably lost")

	happens(t, m.db, m.hour, "tokens", "30")
	neverSays(t, m.run("status", "--json"), "doubt.refund")
}
