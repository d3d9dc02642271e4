package stripe

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/machine"
)

// A hostile payload only affects its own item, and costs little.
func TestHostilePayloads(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	const much = 1_000_000
	usage := func(field, text string) string {
		return `{"customer":"c","meter":"m","value":1,"timestamp":1772366400,"` + field + `":` + text + `}`
	}
	digits := strings.Repeat("9", much-100)
	many := `{"a0":1` + strings.Repeat(`,"a":1`, much/8) + `}`
	payloads := map[string]string{
		"digits in the value":        usage("value", digits),
		"digits in the value's text": usage("value", `"`+digits+`"`),
		"decimals in the value":      usage("value", "0."+digits),
		"exponent of the value":      usage("value", "1e1000000"),
		"exponent's digits":          usage("value", "1e"+digits),
		"exponent of zero":           usage("timestamp", "0e1000000000"),
		"digits in the timestamp":    usage("timestamp", digits),
		"exponent of the timestamp":  usage("timestamp", "1e1000000000"),
		"fraction of the timestamp":  usage("timestamp", `"2026-03-01T12:00:00.`+digits+`"`),
		"deep":                       usage("value", strings.Repeat("[", much-100)),
		"deep, whole":                usage("dimensions", strings.Repeat(`{"a":`, 9000)+"1"+strings.Repeat("}", 9000)),
		"many dimensions":            usage("dimensions", many),
		"long customer":              usage("customer", `"`+digits+`"`),
		"long word":                  usage("original_state", `"`+digits+`"`),
		"too long altogether":        usage("note", `"`+strings.Repeat(digits, 20)+`"`),
	}
	server := newServer(t, func(w http.ResponseWriter, r *http.Request) { created(w, r, false) })
	e := newExporter(t, server.URL, nil)
	for name, text := range payloads {
		item := newItem(name)
		item.Payload = json.RawMessage(text)
		start := time.Now()
		key, o := e.Key(&item), deliverOne(t, e, item)
		if key != "" && len(key) > 10*payload.MaxText || o.Kind != exporter.Quarantined || len(o.Detail) > sanitize.MaxDetail {
			t.Errorf("%s: key of %d bytes, outcome %v %s %q; want it quarantined", name, len(key), o.Kind, o.Code, o.Detail)
		}
		if took := time.Since(start); took > 20*time.Second {
			t.Errorf("%s: took %v", name, took)
		}
	}
}

// A slow list of meters takes only part of a call's time, once for all items. The rest is for those that can be sent.
func TestSlowMetersLeaveTimeToSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := newStreamTo(t, "http://stripe.invalid", func(c *Config) {
			c.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodGet {
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				return handled(r, streamed(responds(200, `{}`))), nil
			})
		})
		stream.e.account.Learn([]account.Meter{{Event: "seats", Active: true}}, nil, time.Now().Add(-time.Hour))
		items := newItems(20) // of a meter that wasn't there an hour ago
		items[19].Payload = payloadOf(map[string]any{"meter": "seats"})
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				start := time.Now()
				outcomes := stream.Deliver(t.Context(), items)
				if took := time.Since(start); took > stream.Limits().Timeout/2 {
					t.Errorf("took %v of %v", took, stream.Limits().Timeout)
				}
				for i, o := range outcomes {
					if i < 19 && (o.Code != "meters_unread" || o.Cost != machine.Unsent) || i == 19 && o.Kind != exporter.Accepted {
						t.Errorf("item %d: outcome %+v", i, o)
					}
				}
			})
		}
		wg.Wait()
	})
}
