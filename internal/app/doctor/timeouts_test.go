package doctor

import (
	"regexp"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestDoctorAdvisesALongerTimeout(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := pgtest.Open(t, db.URL(), nil)
	longer := regexp.MustCompile(`timeout\D*1m\b`)
	const attempts = `
INSERT INTO weir.attempts (item_id, lease_token, claimed_at, number, seconds, may_have_arrived, outcome, exporter, relay, code)
SELECT id, 1, now(), 1, $2::real, true, $3, 'hook', 'r', $4 FROM generate_series(1, $1::int) id`
	for name, tt := range map[string]struct {
		timedOut, accepted int
		seconds            float64
		advises            bool
	}{
		"a slow receiver":        {timedOut: 5, accepted: 5, seconds: 8, advises: true},
		"nothing gets through":   {timedOut: 5, advises: true},
		"an outage that is over": {timedOut: 5, accepted: 5, seconds: 0.1},
		"slow, but in time":      {accepted: 5, seconds: 8},
		"two items hang":         {timedOut: 2},
	} {
		db.Exec(t, `DELETE FROM weir.attempts`)
		db.Exec(t, attempts, tt.timedOut, 15, "retry", "timeout")
		db.Exec(t, attempts, tt.accepted, tt.seconds, "accepted", "")
		d := &Doctor{Config: &config.Config{}, db: pool, migrated: true}
		d.timeouts(t.Context(), "hook", exporter.Limits{Initial: 3, Timeout: 15 * time.Second})
		if f := d.findings; (len(f) > 0) != tt.advises ||
			tt.advises && (f[0].Code != "setup.lane" || f[0].Level != Warn || !longer.MatchString(f[0].Fix)) {
			t.Errorf("%s: %+v", name, d.findings)
		}
	}
}
