package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

var lagOfStripe = regexp.MustCompile(`(?m)^weir_oldest_open_age_seconds\{exporter="stripe"\} (\S+)$`)

// lagTile is the console's tile with a lag of a second or more in the lane stripe.
var lagTile = regexp.MustCompile(`Lag of delivery</dt><dd[^>]*>[1-9].*in lane stripe`)

// awaitLag waits until the metric of the lag is there, and fits.
func (w *watched) awaitLag(fits func(seconds float64) bool) {
	w.t.Helper()
	pgtest.Eventually(w.t, 40*time.Second, func() error {
		found := lagOfStripe.FindStringSubmatch(w.get(w.metrics + "/metrics"))
		if found == nil {
			return fmt.Errorf("no metric matches %s", lagOfStripe)
		}
		seconds, err := strconv.ParseFloat(found[1], 64)
		if err == nil && !fits(seconds) {
			return fmt.Errorf("the lag is %v s", seconds)
		}
		return err
	})
}

// Usage that a lock holds up is lag, in the metric, the status and the console.
func TestLocksShowAsLag(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		lock     string
		setAside string // has a row once the relay has got past the lock; "" if the lock keeps readers out too
	}{
		"the outbox":  {lock: `LOCK weir.outbox IN SHARE MODE`, setAside: `SELECT FROM weir.usage OFFSET 1`}, // it only stays uncounted
		"a window":    {lock: `SELECT FROM weir.windows FOR UPDATE`, setAside: `SELECT FROM weir.strays`},
		"all windows": {lock: `LOCK weir.windows`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}}, "")
			configure(t, m.cli, "usage: {meters: {tokens: {every: 1s}}}")
			m.env = override(m.env, []string{"WEIR_REPLICATION_ENABLED=true", "WEIR_REPLICATION_SLOT=" + m.db.Name(),
				"WEIR_REPLICATION_STATUS_INTERVAL=500ms"})
			w := watchRelay(m.cli)
			const use = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'tokens', 1, $1)`
			at := time.Now()
			m.db.Exec(t, use, at)
			awaitTrue(t, m.db, `SELECT FROM weir.deliveries WHERE state = 'accepted'`)
			none := func(seconds float64) bool { return seconds == 0 }
			w.awaitLag(none)

			tx, err := m.db.Pool().Begin(t.Context())
			must(err)
			defer tx.Rollback(t.Context()) //nolint:errcheck // it only locks
			_, err = tx.Exec(t.Context(), tt.lock)
			must(err)
			began := time.Now()
			m.db.Exec(t, use, at)
			if tt.setAside != "" {
				awaitTrue(t, m.db, tt.setAside)
			}
			waited := time.Since(began).Seconds() + 1
			w.awaitLag(func(seconds float64) bool { return seconds > waited })

			if tt.setAside == "" {
				m.run("status").wants(exitOK, "weir can't read what waits", "  unknown\n")
			} else {
				var status admin.Status
				m.run("status", "--json").json(&status)
				if got := status.Oldest["stripe"]; got < waited || got > time.Since(began).Seconds() {
					t.Errorf("after %v, the status has a lag of %v s", time.Since(began), got)
				}
				if page := w.get(w.console); !lagTile.MatchString(page) {
					t.Errorf("the console shows no lag:\n%s", page)
				}
			}

			must(tx.Rollback(t.Context()))
			m.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE held IS NOT NULL`) // as a minute later
			m.until(`SELECT count(*)::text FROM weir.deliveries WHERE state = 'accepted'`, "2")
			w.awaitLag(none)
		})
	}
}
