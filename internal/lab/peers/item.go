package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// item is a piece of usage that every peer reports. All peers carry the same fields and send the same request.
type item struct {
	Number     int64  `json:"number"` // unique in a turn
	Identifier string `json:"identifier"`
	Customer   string `json:"customer"`
	Meter      string `json:"meter"`
	Timestamp  int64  `json:"timestamp"` // Unix seconds
}

// meter is the name of the items' meter.
const meter = "requests"

// customers is how many customers the items belong to.
const customers = 1000

func newItem(number int64) item {
	n := strconv.FormatInt(number, 10)
	return item{number, "item_" + n, "cus_" + strconv.FormatInt(number%customers, 10), meter, time.Now().Unix()}
}

func newItems(first int64, n int) []item {
	items := make([]item, n)
	for i := range items {
		items[i] = newItem(first + int64(i))
	}
	return items
}

// form returns the item as a meter event for Stripe. The value is the item's number, by which the receiver recognises
// the item whatever identifier the peer has given it.
func (it item) form() url.Values {
	return url.Values{
		"event_name":                  {it.Meter},
		"identifier":                  {it.Identifier},
		"timestamp":                   {strconv.FormatInt(it.Timestamp, 10)},
		"payload[stripe_customer_id]": {it.Customer},
		"payload[value]":              {strconv.FormatInt(it.Number, 10)},
	}
}

// deliver is the work that a peer does for an item.
type deliver func(context.Context, item) error

// target is where a peer sends.
type target struct {
	url  string // of the receiver
	idle bool   // only the first item is sent
	do   deliver
}

// eventsPath is the path of the endpoint that takes meter events.
const eventsPath = "/v1/billing/meter_events"

// postTo returns a function that sends items to the receiver at url.
func postTo(url string) deliver {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConns, transport.MaxIdleConnsPerHost = 0, 2000 // keep connections that may still be needed
	client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
	return func(ctx context.Context, it item) error {
		body := strings.NewReader(it.form().Encode())
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+eventsPath, body)
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		answer, err := client.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if _, err := io.Copy(io.Discard, answer.Body); err != nil {
			return err
		}
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("send item %d: %s", it.Number, answer.Status)
		}
		return nil
	}
}

// nothing returns a function that only sends the first item, so that the receiver knows when the work began.
func nothing(post deliver) deliver {
	var once sync.Once
	return func(ctx context.Context, it item) (err error) {
		once.Do(func() { err = post(ctx, it) })
		return err
	}
}
