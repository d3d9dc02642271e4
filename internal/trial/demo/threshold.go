package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
)

// Crossing is a message of a threshold, as the application's webhook has received it.
type Crossing struct {
	Tenant string `json:"tenant"`
	Meter  string `json:"meter"`
	Limit  string `json:"limit"`
	Step   string `json:"step"`
}

// Crossings has each message once, by its identifier.
type Crossings []Crossing

// The first customer's usage ends between the two steps of its limit.
const (
	limit     = "4000"
	limitStep = "80"
	limitLane = "limits"
)

// Err returns an error unless the step that the usage has reached has fired once, and the other one hasn't.
func (c Crossings) Err() error {
	if want := (Crossing{usageCustomer(0), usageMeter, limit, limitStep}); len(c) != 1 || c[0] != want {
		return fmt.Errorf("the threshold has sent %v instead of %v: please report this with the output above", c, want)
	}
	return nil
}

// setLimit gives the first customer a threshold, once weir knows its billing period. The threshold dates from before that.
func (d *Demo) setLimit(ctx context.Context) error {
	err := d.relay.AwaitTrue(ctx, d.pool, `SELECT EXISTS (SELECT FROM weir.edges WHERE tenant_key = $1)`, usageCustomer(0))
	if err != nil {
		return err
	}
	// The usage is in the period before the one that weir has learnt. Without its start, a new month would divide it.
	const startSQL = `INSERT INTO weir.edges (tenant_key, at) VALUES ($1, $2) ON CONFLICT DO NOTHING`
	_, err = d.pool.Exec(ctx, startSQL, usageCustomer(0), d.metering.subscribedAt())
	if err == nil {
		_, err = d.pool.Exec(ctx, `
INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity, steps, since)
VALUES ($1, $2, $3, $4::text::numeric, ARRAY[$5::text::numeric, 100], now() - interval '2 days')`, usageCustomer(0), usageMeter, limitLane, limit, limitStep)
	}
	return err
}

// hook stands for the application's webhook.
type hook struct {
	mu       sync.Mutex
	received map[string]Crossing
}

func (h *hook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c Crossing
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.received[r.Header.Get("webhook-id")] = c
}

func (h *hook) crossings() Crossings {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.received))
}
