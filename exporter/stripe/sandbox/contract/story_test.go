package contract

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/stripe/stripe-go/v82"
)

const (
	hour = time.Hour
	day  = 24 * hour
)

// story is a meter, and a customer on a test clock. Periods last a day. Durations count from the clock's start, which
// is 20 seconds into a minute, and so far back that no usage lies in the future.
type story struct {
	*testing.T
	url, key                      string
	zero                          time.Time
	clock, customer, meter, event string
	subscription                  object
	used                          float64
}

// object has the fields that the probes need, of any of Stripe's objects.
type object struct {
	ID, Status   string
	Deleted      bool
	Data         []object
	Items, Lines *object
	Reason       string  `json:"billing_reason"`
	Anchor       int64   `json:"billing_cycle_anchor"`
	EndedAt      int64   `json:"ended_at"`
	Sum          float64 `json:"aggregated_value"`
	Quantity     json.Number
	Decimal      string `json:"quantity_decimal"`
	Amount       int64
	Period       struct{ Start, End int64 }
	Parent       struct {
		Type        string
		Item        struct{ Proration bool } `json:"subscription_item_details"`
		InvoiceItem struct{ Proration bool } `json:"invoice_item_details"`
	}
	Error *struct{ Message string }
}

func newStory(t *testing.T, url, key string) *story {
	s := &story{T: t, url: url, key: key, event: "weir_contract_" + strings.ToLower(rand.Text())}
	s.zero = time.Now().Add(-5 * day).Truncate(hour).Add(20 * time.Second)
	s.clock = "/v1/test_helpers/test_clocks/"
	clock := s.call("POST", "/v1/test_helpers/test_clocks", fmt.Sprint("frozen_time=", s.zero.Unix())).ID
	s.clock += clock
	t.Cleanup(func() { s.try("DELETE", s.clock, "") })
	s.customer = s.call("POST", "/v1/customers", "test_clock="+clock).ID
	s.meter = s.call("POST", "/v1/billing/meters",
		"display_name=weir&default_aggregation[formula]=sum&event_name="+s.event).ID
	t.Cleanup(func() { s.try("POST", "/v1/billing/meters/"+s.meter+"/deactivate", "") })
	return s
}

// try makes a request. The object has an Error if the request is invalid; any other failure ends the test.
func (s *story) try(method, path, form string) (o object) {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.Context()), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, s.url+path, strings.NewReader(form))
	if err != nil {
		s.Fatal(err)
	}
	r.SetBasicAuth(s.key, "")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Stripe-Version", sdk.APIVersion)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		s.Fatal(err)
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&o)
	if err != nil || !slices.Contains([]int{200, 400, 404}, response.StatusCode) {
		s.Fatalf("%s %s: status %d, %v", method, path, response.StatusCode, err)
	}
	return o
}

func (s *story) call(method, path, form string) object {
	s.Helper()
	o := s.try(method, path, form)
	if o.Error != nil {
		s.Fatalf("%s %s: %s", method, path, o.Error.Message)
	}
	return o
}

func (o object) outcome() string {
	if o.Error != nil {
		return "refused"
	}
	return "accepted"
}

// await polls for what Stripe does in the background. The sandbox has done it at once.
func (s *story) await(what string, done func() bool) {
	s.Helper()
	tick := time.Tick(3 * time.Second)
	for began := time.Now(); !done(); <-tick {
		if s.url != sdk.APIURL || time.Since(began) > 10*time.Minute {
			s.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (s *story) advance(to time.Duration) {
	s.call("POST", s.clock+"/advance", fmt.Sprint("frozen_time=", s.zero.Add(to).Unix()))
	s.await("the clock", func() bool { return s.call("GET", s.clock, "").Status == "ready" })
}

const daily = "currency=usd&unit_amount=100&product_data[name]=weir&recurring[interval]=day"

func (s *story) price(form string) string {
	return s.call("POST", "/v1/prices", daily+"&recurring[usage_type]=metered&recurring[meter]="+s.meter+form).ID
}

// subscribe creates a flexible subscription, which is paid by a card.
func (s *story) subscribe(price, form string) {
	card := s.call("POST", "/v1/payment_methods/pm_card_visa/attach", "customer="+s.customer).ID
	s.subscription = s.call("POST", "/v1/subscriptions",
		"billing_mode[type]=flexible&customer="+s.customer+"&default_payment_method="+card+
			"&items[0][price]="+price+form)
}

// start subscribes to a plain price, and has 100 of usage after two hours.
func (s *story) start(form string) {
	s.subscribe(s.price(""), form)
	s.advance(2 * hour)
	s.use(hour, 100)
}

func (s *story) update(form string) { s.call("POST", "/v1/subscriptions/"+s.subscription.ID, form) }

// swap gives the first item another price.
func (s *story) swap(form string) {
	s.update("items[0][id]=" + s.subscription.Items.Data[0].ID + "&items[0][price]=" + s.price("") + form)
}

func (s *story) report(stamped time.Duration, value any, form string) object {
	const event = "event_name=%s&payload[stripe_customer_id]=%s&payload[value]=%v&timestamp=%d"
	form = fmt.Sprintf(event, s.event, s.customer, value, s.zero.Add(stamped).Unix()) + form
	return s.try("POST", "/v1/billing/meter_events", form)
}

// use reports usage, and waits until it is in the sums.
func (s *story) use(stamped time.Duration, values ...float64) {
	for _, value := range values {
		if o := s.report(stamped, value, ""); o.Error != nil {
			s.Fatal(o.Error.Message)
		}
		s.used += value
	}
	s.await("the sums", func() bool {
		return slices.ContainsFunc(s.sums().Data, func(o object) bool { return o.Sum > s.used-0.001 })
	})
}

func (s *story) sums() object {
	from := s.zero.Truncate(hour)
	const path = "/v1/billing/meters/%s/event_summaries?customer=%s&start_time=%d&end_time=%d"
	return s.try("GET", fmt.Sprintf(path, s.meter, s.customer, from.Unix(), from.Add(3*day).Unix()), "")
}

func (s *story) latestInvoice() object {
	list := s.call("GET", "/v1/invoices?subscription="+s.subscription.ID, "").Data
	if len(list) == 0 {
		s.Fatal("there is no invoice")
	}
	return list[0]
}

// lines ends the first period, and returns the lines of its invoice that are no credits, the lowest amount first.
func (s *story) lines() []object {
	s.advance(day + 6*hour)
	lines := slices.DeleteFunc(s.latestInvoice().Lines.Data, func(l object) bool { return l.Amount < 0 })
	if len(lines) == 0 {
		s.Fatal("the invoice has no line")
	}
	slices.SortFunc(lines, func(a, b object) int { return cmp.Compare(a.Amount, b.Amount) })
	return lines
}

func (s *story) quantities() string {
	var all []string
	for _, l := range s.lines() {
		all = append(all, l.Quantity.String())
	}
	return strings.Join(all, " ")
}

// removed returns the line for the usage of a price that was replaced.
func (s *story) removed() object {
	s.start("")
	s.swap("")
	lines := s.lines()
	return lines[len(lines)-1]
}

const threshold = "&items[0][billing_thresholds][usage_gte]=50"

// reachThreshold returns the invoice for the usage of start.
func (s *story) reachThreshold() object {
	s.advance(4 * hour)
	s.await("a threshold invoice", func() bool {
		list := s.call("GET", "/v1/invoices?subscription="+s.subscription.ID, "").Data
		return len(list) > 0 && list[0].Reason != "subscription_create"
	})
	return s.latestInvoice()
}

// duringGrace reports 3 of usage while the first period's invoice is a draft.
func (s *story) duringGrace() {
	s.advance(day + 30*time.Minute)
	s.use(5*hour, 3)
}
