package console

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
)

// In an outage, rows keep coming while no item is made, and a window has far more rows than wait.
func TestFiguresOfAMeterThatSendsEarly(t *testing.T) {
	p := newPlant(t)
	p.reports(monitor.Report{Usage: &count.Status{}, Lanes: map[string]monitor.LaneReport{"stripe": {Committed: new(0.0)}}})
	p.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, every, early_every) VALUES ('tokens', 'sum', 'test', '1 minute', '30 seconds')`)
	at := time.Now()
	p.use(at, strings.Repeat(`('acme', 'tokens', 2), `, 999)+`('acme', 'tokens', 2)`, true)
	p.use(at, `('acme', 'tokens', 2), ('acme', 'tokens', 2), ('acme', 'tokens', 2)`, false)
	p.db.Exec(t, `UPDATE weir.windows SET early_at = date_trunc('minute', now()) - interval '43 seconds', next_at = now() + interval '55 minutes'`)
	p.audit()
	p.shows("/usage", `New usage in windows that [^.]* tokens 1 the first was due \d+ \w+ \d\d:\d\d:17`)

	p.db.Exec(t, `
INSERT INTO weir.rollups (minutes, at, lane, usage_rows, committed, sent, latency, answers)
VALUES (1, date_trunc('minute', now()), '', 2400, 0, 0, '{}', '{}')`)
	p.shows("/", `Usage rows counted [234]\d(\.\d)?/s`, "New items 0/s", "leave that wait out")
	top, err := p.admin.Top(t.Context(), true)
	p.ok(err)
	if !top.CountsUsage() || top.UsageRows < 20 || top.UsageRows > 40 {
		t.Errorf("got %v rows a second, want 2,400 in one to two minutes", top.UsageRows)
	}
}
