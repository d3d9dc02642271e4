package contract

import (
	"cmp"
	"context"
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

// story is a meter, and a customer on a test clock. Durations count from the clock's start, which is
// 20 seconds into a minute, and so far back that no usage lies in the future.
type story struct {
	*testing.T
	url, key                      string
	now                           time.Duration
	zero                          time.Time
	clock, customer, meter, event string
	subscription                  object
	used                          float64
	days                          int           // of a period
	prices                        []string      // the metered ones
	polls                         int           // how often await asks
	pause                         time.Duration // between them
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
	Error *struct{ Code, Message string }
}

func (s *story) begin(tp *tape) *story {
	s.zero = tp.Zero
	s.event = tp.Event
	s.days = 1
	clock := s.call("POST", "/v1/test_helpers/test_clocks", fmt.Sprint("frozen_time=", s.zero.Unix())).ID
	s.clock = "/v1/test_helpers/test_clocks/" + clock
	s.Cleanup(func() { s.try("DELETE", s.clock, "") })
	s.customer = s.call("POST", "/v1/customers", "test_clock="+clock).ID
	s.createMeter("sum")
	return s
}

func (s *story) createMeter(formula string) {
	meter := s.call("POST", "/v1/billing/meters",
		"display_name=weir&default_aggregation[formula]="+formula+"&event_name="+s.event).ID
	s.Cleanup(func() { s.try("POST", "/v1/billing/meters/"+meter+"/deactivate", "") })
	s.meter = meter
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
	if o.Error != nil && (o.Error.Code == "parameter_unknown" || o.Error.Code == "parameter_missing") { // no refusal of the story
		s.Fatalf("%s %s: %s", method, path, o.Error.Message)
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
	for n := 1; !done(); n++ {
		if n >= s.polls {
			s.Fatalf("gave up waiting for %s", what)
		}
		<-time.After(s.pause)
	}
}

// advance moves the clock, unless it is there already.
func (s *story) advance(to time.Duration) {
	if to == s.now {
		return
	}
	s.now = to
	s.call("POST", s.clock+"/advance", fmt.Sprint("frozen_time=", s.zero.Add(to).Unix()))
	s.await("the clock", func() bool { return s.call("GET", s.clock, "").Status == "ready" })
}

const daily = "currency=usd&unit_amount=100&product_data[name]=weir&recurring[interval]=day"

func (s *story) price(form string) string {
	const metered = "&recurring[interval_count]=%d&recurring[usage_type]=metered&recurring[meter]=%s"
	id := s.call("POST", "/v1/prices", daily+fmt.Sprintf(metered, s.days, s.meter)+form).ID
	s.prices = append(s.prices, id)
	return id
}

// subscribe creates a flexible subscription, which is paid by a card.
func (s *story) subscribe(price, form string) {
	s.create(flexible + s.card("pm_card_visa") + "&items[0][price]=" + price + form)
}

const flexible = "&billing_mode[type]=flexible"

func (s *story) create(form string) {
	s.subscription = s.call("POST", "/v1/subscriptions", "customer="+s.customer+form)
}

// card gives the customer one of Stripe's test cards, and returns the parameter with which a subscription uses it.
func (s *story) card(name string) string {
	return "&default_payment_method=" + s.call("POST", "/v1/payment_methods/"+name+"/attach", "customer="+s.customer).ID
}

// start subscribes to a plain price, and has 100 of usage after two hours.
func (s *story) start(form string) {
	s.subscribe(s.price(""), form)
	s.advance(2 * hour)
	s.use(hour, 100)
}

func (s *story) update(form string) {
	s.call("POST", "/v1/subscriptions/"+s.subscription.ID, strings.TrimPrefix(form, "&"))
}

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
	return s.sumsOf(from, from.Add(3*day))
}

func (s *story) sumsOf(from, to time.Time) object {
	const path = "/v1/billing/meters/%s/event_summaries?customer=%s&start_time=%d&end_time=%d"
	return s.try("GET", fmt.Sprintf(path, s.meter, s.customer, from.Unix(), to.Unix()), "")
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
	s.advance(time.Duration(s.days)*day + 6*hour)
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

// reachThreshold is start with a threshold, and returns its invoice. Stripe looks at none in a period's last day.
func (s *story) reachThreshold(form string) object {
	s.days = 3
	s.start("&items[0][billing_thresholds][usage_gte]=50" + form)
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
