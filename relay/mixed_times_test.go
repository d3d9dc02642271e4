package relay

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A webhook that answers every request in time gets no message twice, however much its times differ.
func TestHealthyWebhookGetsNoRepeat(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const (
		items = 200
		slow  = 2 * time.Second
	)
	var requests atomic.Int32
	server := serve(t, func(http.ResponseWriter, *http.Request) {
		if requests.Add(1)%2 == 0 {
			time.Sleep(slow) // the receiver's work
		}
	})
	db := pgtest.Migrated(t)
	start(t, db.URL(), webhookTo(t, server, 15*time.Second), nil).streams(t)
	enqueue(t, db.Pool(), "", items)
	pgtest.Eventually(t, 4*patience, func() bool {
		got, err := states(t.Context(), db.Pool())
		return requests.Load() > items || err == nil && got[machine.Accepted] == items
	})
	if n := requests.Load(); n != items {
		t.Errorf("%d requests for %d items", n, items)
	}
}
