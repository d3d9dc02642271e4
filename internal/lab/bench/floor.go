package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	prototype "github.com/weir-relay/weir/internal/lab/floor"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// floorTurn delivers with package floor, from its own table and without a relay.
func (m *latencies) floorTurn(ctx context.Context, name string) (err error) {
	m.Step("turn " + name + ": the floor")
	for _, sql := range []string{prototype.Drop, prototype.Bare.Create} { // a run that was killed has left its table
		if err := m.Exec(ctx, "create the floor's table", sql); err != nil {
			return err
		}
	}
	defer m.drop(ctx, prototype.Drop, &err)
	client := newBareClient(m.provider, nil)
	defer client.CloseIdleConnections()
	running, stop := context.WithCancelCause(ctx)
	var ran sync.WaitGroup
	ran.Go(func() { stop(prototype.Bare.Run(running, m.URL, client.deliver)) })
	err = m.floorLoads(running, name)
	if running.Err() != nil {
		err = fmt.Errorf("the floor: %w", context.Cause(running))
	}
	stop(nil)
	ran.Wait()
	if err != nil {
		return err
	}
	all, err := m.floorArrivals(ctx)
	if err != nil {
		return err
	}
	return m.add(name, all, &m.floor)
}

func (m *latencies) floorLoads(ctx context.Context, name string) error {
	if err := m.floorLoad(ctx, name+":warm", warmUp); err != nil {
		return err
	}
	if err := m.floor.spent.On(ctx); err != nil {
		return err
	}
	if err := m.floorLoad(ctx, name, m.items()); err != nil {
		return err
	}
	return m.floor.spent.Off(ctx, m.items())
}

// floorLoad commits n items, and waits until the floor has settled them. A payload is only the item's identifier.
func (m *latencies) floorLoad(ctx context.Context, name string, n int) error {
	p, err := measure.Pace(ctx, m.options.Rate, n, 1, func(ctx context.Context, i, _ int64, _ time.Time) error {
		_, err := m.Pool.Exec(ctx, `INSERT INTO weir_floor.items (payload) VALUES (to_jsonb($1::text))`, fmt.Sprint(m.Prefix, name, ":", i))
		return err
	})
	if err != nil {
		return err
	}
	m.late = max(m.late, p.Late)
	return wait.Until(ctx, 20*time.Millisecond, func() (done bool, err error) {
		err = m.Pool.QueryRow(ctx, `SELECT bool_and(done) FROM weir_floor.items`).Scan(&done)
		return done, err
	})
}

// floorArrivals is arrivals for the floor's items.
func (m *latencies) floorArrivals(ctx context.Context) (all []measure.Arrival, _ error) {
	rows, err := m.Pool.Query(ctx, `
SELECT payload #>> '{}', pg_xact_commit_timestamp(inserted_by::xid), claimed_at
  FROM weir_floor.items
 WHERE id > $1`, warmUp)
	var identifier string
	var commit, claimed time.Time
	err = fetch.Of("read commit times", rows, err).Each([]any{&identifier, &commit, &claimed}, func() error {
		entry, _ := m.provider.Entry(identifier)
		all = append(all, measure.Arrival{Claimed: claimed.Sub(commit), Arrived: entry.FirstReceived.Sub(commit), Billed: entry.Billed})
		return nil
	})
	return all, err
}

// bareClient posts meter events, and does nothing else.
type bareClient struct {
	*http.Client
	target string
}

func newBareClient(to *measure.Provider, transport http.RoundTripper) bareClient {
	return bareClient{&http.Client{Transport: transport}, "http://" + to.Address + "/v1/billing/meter_events"}
}

// deliver posts one of the floor's items. Each has its own customer, since the first ones may be sent at once.
func (c bareClient) deliver(ctx context.Context, payload json.RawMessage) error {
	identifier := strings.Trim(string(payload), `"`)
	return c.send(ctx, identifier, "cus_"+identifier[strings.LastIndex(identifier, ":")+1:])
}

// post posts the nth event of one customer.
func (c bareClient) post(ctx context.Context, n int64) error {
	return c.send(ctx, fmt.Sprintf("weir_%064x", n), "cus_floor")
}

func (c bareClient) send(ctx context.Context, identifier, customer string) error {
	form := url.Values{
		"event_name":                  {"requests"},
		"identifier":                  {identifier},
		"payload[stripe_customer_id]": {customer},
		"payload[value]":              {"1"},
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.target, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+measure.SecretKey)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status + ": " + string(answer))
	}
	return err
}
