package relay

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// failsChecks is a provider whose checks fail until it is up.
type failsChecks struct {
	*provider
	failure exporter.Outcome
	up      atomic.Bool
}

func (p *failsChecks) Probe(context.Context) error {
	if p.up.Load() {
		return nil
	}
	return &exporter.ProbeError{Outcome: p.failure}
}

// A check that has carried no item is no attempt of the item that waited for it, and isn't shown as its request.
func TestFailedCheckIsNoAttempt(t *testing.T) {
	for code, tt := range map[string]struct{ detail, quoted string }{
		"unreachable": {detail: `Post "http://127.0.0.1:1/v1/billing/meter_events": connection refused`},
		"http_503":    {detail: "HTTP 503 req_1", quoted: "req_1"},
	} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			p := &failsChecks{provider: newProvider()}
			p.failure = exporter.Outcome{Health: exporter.Unreachable, Code: code, Detail: tt.detail}
			db := pgtest.Migrated(t)
			r := build(t, db.URL(), p, func(c *Config) { c.Policy = hasty() })
			trip(r.lanes[0])
			enqueue(t, db.Pool(), "", 1)
			r.run(t)

			var lastError string
			pgtest.Eventually(t, patience, func() error {
				const settled = `SELECT last_error FROM weir.deliveries WHERE state = 'pending' AND last_error IS NOT NULL`
				return db.Pool().QueryRow(t.Context(), settled).Scan(&lastError)
			})
			if !strings.Contains(lastError, "not sent") || !strings.Contains(lastError, tt.quoted) || strings.Contains(lastError, "Post") {
				t.Errorf("the item's last error is %q", lastError)
			}
			if attempts, err := inspect.Attempts(t.Context(), db.Pool(), 1); err != nil || len(attempts) > 0 {
				t.Errorf("the item was never sent, and has the attempts %+v, %v", attempts, err)
			}
			lane := r.Status().Lanes[0]
			if f := lane.LastFailure; f.Item != 0 || f.Code != code {
				t.Errorf("the last failure is %+v", f)
			}
			if call := lane.Activity.Pause.Causes[0]; call.Item != 0 || !strings.Contains(call.Cause, tt.detail) {
				t.Errorf("the pause has the call %+v", call)
			}

			p.up.Store(true)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1})
		})
	}
}
