package sandbox

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	stripe "github.com/stripe/stripe-go/v82"
)

// shop is a sandbox and the SDK. Its clock starts 20 seconds into a minute, on the 31st of a month.
type shop struct {
	*testing.T
	*Sandbox
	sc   *stripe.Client
	url  string
	sent int
	zero time.Time // when the subscription began: opening, or a little later
}

var opening = time.Date(2027, 1, 31, 10, 0, 20, 0, time.UTC)

const (
	day      = 24 * time.Hour
	february = 28 * day
)

func newShop(t *testing.T, cfg Config) *shop {
	t.Parallel()
	cfg.Start, cfg.Meters = opening, []Meter{tokens, {EventName: "seats", Formula: FormulaLast}}
	s, server := start(t, cfg)
	return &shop{T: t, Sandbox: s, sc: client(server.URL, "sk_test_weir"), url: server.URL, zero: opening}
}

func ok[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *shop) at(d time.Duration) { s.SetTime(s.zero.Add(d)) }

// call makes a request with a form, as any SDK would, and returns the id in the response.
func (s *shop) call(method, path, form string) string {
	s.Helper()
	r := ok(http.NewRequestWithContext(s.Context(), method, s.url+path, strings.NewReader(form)))
	r.SetBasicAuth("sk_test_weir", "")
	response := ok(http.DefaultClient.Do(r))
	defer response.Body.Close()
	body := ok(io.ReadAll(response.Body))
	var made struct{ ID string }
	if err := json.Unmarshal(body, &made); err != nil || response.StatusCode != http.StatusOK {
		s.Fatalf("%s %s: %d %s", path, form, response.StatusCode, body)
	}
	return made.ID
}

const monthly = "currency=usd&product_data[name]=p&recurring[interval]=month&"

func (s *shop) price(form string) string {
	s.Helper()
	return s.call("POST", "/v1/prices", monthly+"recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens&"+form)
}

// subscribe subscribes cus_1 to tokens. form has further parameters.
func (s *shop) subscribe(form string) *stripe.Subscription {
	s.Helper()
	price := s.price("unit_amount=2")
	s.at(0)
	sub := s.get(s.call("POST", "/v1/subscriptions", "customer=cus_1&items[0][price]="+price+"&"+form))
	s.zero = time.Unix(sub.Created, 0).UTC()
	return sub
}

func (s *shop) get(id string) *stripe.Subscription {
	return ok(s.sc.V1Subscriptions.Retrieve(s.Context(), id, nil))
}

// use reports usage at one time, with the timestamp of another. Both count from zero.
func (s *shop) use(value string, stamped, sent time.Duration) {
	s.at(sent)
	s.sent++
	p := usage(fmt.Sprint("u", s.sent), "cus_1", value)
	p.Timestamp = new(s.zero.Add(stamped).Unix())
	ok(s.sc.V1BillingMeterEvents.Create(s.Context(), p))
}

// invoices returns all invoices but those for the creation of a subscription, oldest first.
func (s *shop) invoices() (all []*stripe.Invoice) {
	for in, err := range s.sc.V1Invoices.List(s.Context(), &stripe.InvoiceListParams{}) {
		if ok(in, err).BillingReason != stripe.InvoiceBillingReasonSubscriptionCreate {
			all = append(all, in)
		}
	}
	slices.Reverse(all)
	return all
}

// wants compares the invoices at a time with a text such as "cycle paid 5 0; update draft 1".
func (s *shop) wants(at time.Duration, want string) {
	s.Helper()
	s.at(at)
	var all []string
	for _, in := range s.invoices() {
		text := strings.TrimPrefix(string(in.BillingReason), "subscription_") + " " + string(in.Status)
		for l, err := range s.sc.V1Invoices.ListLines(s.Context(), &stripe.InvoiceListLinesParams{Invoice: &in.ID}) {
			text += fmt.Sprint(" ", ok(l, err).Quantity)
		}
		all = append(all, text)
	}
	if got := strings.Join(all, "; "); got != want {
		s.Errorf("after %v: got %q, want %q", at, got, want)
	}
}

func TestRenewal(t *testing.T) {
	s := newShop(t, Config{ProcessingDelay: time.Minute, Invoicing: Invoicing{DraftDelay: 10 * time.Minute}})
	price := ok(s.sc.V1Prices.Create(t.Context(), &stripe.PriceCreateParams{
		Currency: new("usd"), UnitAmountDecimal: new(0.5), Product: &ok(s.sc.V1Products.Create(t.Context(), &stripe.ProductCreateParams{Name: new("p")})).ID,
		Recurring: &stripe.PriceCreateRecurringParams{Interval: new("month"), UsageType: new("metered"), Meter: new("mtr_test_tokens")},
	}))
	s.at(0)
	sub := ok(s.sc.V1Subscriptions.Create(t.Context(), &stripe.SubscriptionCreateParams{
		Customer: new("cus_1"), Items: []*stripe.SubscriptionCreateItemParams{{Price: &price.ID}},
	}))
	s.zero = time.Unix(sub.Created, 0).UTC()
	if it := sub.Items.Data[0]; it.Price.Recurring.Meter != "mtr_test_tokens" || it.CurrentPeriodEnd != s.zero.Add(february).Unix() {
		t.Errorf("the item is %+v", it)
	}
	s.use("100", day, day)
	s.wants(february+9*time.Minute, "")
	s.use("20", day, february+20*time.Minute)
	s.wants(february+30*time.Minute, "cycle draft 100")
	s.use("3", day, february+69*time.Minute+30*time.Second) // not processed in time
	s.use("4000", day, february+2*time.Hour)
	s.call("POST", "/v1/billing/meter_event_adjustments", "event_name=tokens&type=cancel&cancel[identifier]=u2")
	s.use("-5", february+day, february+day)
	s.wants(february+32*day, "cycle paid 120; cycle paid 0")
	in := s.invoices()[0]
	if l := in.Lines.Data[0]; l.Period.Start != opening.Unix()-20 || l.Period.End != opening.Add(february).Unix()-20 || l.Pricing.PriceDetails.Price != price.ID ||
		l.Parent.SubscriptionItemDetails.SubscriptionItem != sub.Items.Data[0].ID || in.Total != 60 || in.StatusTransitions.FinalizedAt != in.PeriodEnd+70*60 {
		t.Errorf("got %+v with %+v", in, l)
	}
	if got := time.Unix(s.get(sub.ID).Items.Data[0].CurrentPeriodStart, 0).UTC(); got != s.zero.AddDate(0, 2, 0) {
		t.Errorf("the third period begins at %v, want the 31st again", got)
	}
}

func TestCut(t *testing.T) {
	for want, r := range map[string]Readings{
		"cycle paid 1": {}, "cycle paid 11": {BoundInEarlier: true}, "cycle paid 111": {CutAtSecond: true}, "cycle paid 1111": {CutAtSecond: true, BoundInEarlier: true},
	} {
		t.Run(want, func(t *testing.T) {
			s := newShop(t, Config{Invoicing: Invoicing{Readings: r}})
			s.subscribe("")
			minute := -time.Duration(s.zero.Second())
			for value, second := range map[string]time.Duration{"1": minute - 1, "10": minute, "100": -1, "1000": 0, "10000": 1} {
				s.use(value, february+second*time.Second, february)
			}
			s.wants(february+day, want)
		})
	}
}

// Each case has 100 before a change on day 10, 20 after it, and 3 that are reported during the grace.
func TestSubscriptionChanges(t *testing.T) {
	const flexible, swap = "billing_mode[type]=flexible", "items[0][id]=ITEM&items[0][price]=OTHER"
	for name, tt := range map[string]struct {
		create, change string
		readings       Readings
		want           string
	}{
		"none":                     {want: "cycle paid 123"},
		"price, classic":           {change: swap, want: "cycle paid 20"},
		"price, flexible":          {create: flexible, change: swap, want: "cycle paid 100 20"},
		"price, without proration": {create: flexible, change: swap + "&proration_behavior=none", want: "cycle paid 20"},
		"price, invoiced at once":  {create: flexible, change: swap + "&proration_behavior=always_invoice", want: "update paid 100; cycle paid 20"},
		"bare invoice item":        {flexible, swap, Readings{BareInvoiceItems: true}, "cycle paid 1 20"},
		"all lines freeze":         {create: "items[1][price]=THIRD", change: swap, want: "cycle paid 20 120"},
		"one line freezes":         {"items[1][price]=THIRD", swap, Readings{FreezeOnlyChanged: true}, "cycle paid 20 123"},
		"oldest item bills":        {"items[1][price]=THIRD", "", Readings{OldestItemBills: true}, "cycle paid 123 0"},
		"new interval":             {change: "items[0][id]=ITEM&items[0][price]=WEEKLY", want: "update paid; cycle paid 20; cycle paid 0"},
		"item added":               {change: "items[0][price]=OTHER", want: "cycle paid 123 23"},
		"item removed, classic":    {create: "items[1][price]=THIRD", change: "items[0][id]=ITEM&items[0][deleted]=true", want: "cycle paid 123"},
		"item removed, flexible":   {create: flexible + "&items[1][price]=THIRD", change: "items[0][id]=ITEM&items[0][deleted]=true", want: "cycle paid 100 123"},
		"licensed item":            {change: "items[0][price]=LICENSED&items[0][quantity]=7", want: "cycle paid 7 123 7"},
		"anchor reset":             {change: "billing_cycle_anchor=now", want: "update paid 100"},
		"cancel at the end":        {change: "cancel_at_period_end=true", want: "cycle paid 120"},
		"last invoice with grace":  {"", "cancel_at_period_end=true", Readings{LastInvoiceHasGrace: true}, "cycle paid 123"},
		"cancel earlier":           {change: fmt.Sprint("cancel_at=", opening.Add(11*day).Unix()), want: "cycle paid 100"},
		"trial":                    {create: "trial_period_days=11", want: "cycle paid 100"},
		"trial without quantity":   {"trial_period_days=11", "", Readings{EmptyTrialLines: true}, "cycle paid 0"},
		"trial ended":              {create: "trial_period_days=20", change: "trial_end=now", want: "update paid 100"},
		"kept as draft":            {change: "pause_collection[behavior]=keep_as_draft", want: "cycle draft 120"},
		"void":                     {change: "pause_collection[behavior]=void", want: "cycle void 123"},
		"collection resumed":       {change: fmt.Sprint("pause_collection[behavior]=void&pause_collection[resumes_at]=", opening.Add(11*day).Unix()), want: "cycle paid 123"},
		"threshold, totals":        {create: "items[0][billing_thresholds][usage_gte]=50", want: "threshold paid 100; cycle paid 123 0"},
		"threshold, remainders":    {"items[0][billing_thresholds][usage_gte]=50", "", Readings{ThresholdRemainders: true}, "threshold paid 100; cycle paid 23"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, Config{Invoicing: Invoicing{Readings: tt.readings}})
			prices := strings.NewReplacer("OTHER", s.price("unit_amount=3"), "THIRD", s.price("unit_amount=4"),
				"WEEKLY", s.price("unit_amount=1&recurring[interval]=week"), "LICENSED", s.call("POST", "/v1/prices", monthly+"unit_amount=900"))
			sub := s.subscribe(prices.Replace(tt.create))
			s.use("100", day, day)
			s.at(10 * day)
			s.call("POST", "/v1/subscriptions/"+sub.ID, strings.ReplaceAll(prices.Replace(tt.change), "ITEM", sub.Items.Data[0].ID))
			s.use("20", 12*day, 12*day)
			s.use("3", 12*day, february+time.Minute)
			s.wants(february+day, tt.want)
		})
	}
}

func TestCancelNow(t *testing.T) {
	for want, invoiceNow := range map[string]bool{"cycle draft 1": false, "cycle draft 1; cycle paid 20": true} {
		t.Run(want, func(t *testing.T) {
			s := newShop(t, Config{})
			sub := s.subscribe("")
			s.use("1", day, day)
			s.use("20", february+time.Minute, february+10*time.Minute)
			ok(s.sc.V1Subscriptions.Cancel(t.Context(), sub.ID, &stripe.SubscriptionCancelParams{InvoiceNow: &invoiceNow}))
			s.wants(3*february, want)
			for status, want := range map[string]int{"": 0, "all": 1, "ended": 1} {
				if got := countAll(s.sc.V1Subscriptions.List(t.Context(), &stripe.SubscriptionListParams{Status: &status})); got != want {
					t.Errorf("status %q lists %d", status, got)
				}
			}
			id := s.invoices()[0].ID
			ok(s.sc.V1Invoices.FinalizeInvoice(t.Context(), id, nil))
			if in := ok(s.sc.V1Invoices.VoidInvoice(t.Context(), id, nil)); in.Status != stripe.InvoiceStatusVoid {
				t.Errorf("it is %s", in.Status)
			}
			_, err := s.sc.V1Invoices.FinalizeInvoice(t.Context(), id, nil)
			refusal(t, err)
		})
	}
}

func countAll[T any](all stripe.Seq2[T, error]) (n int) {
	for v, err := range all {
		ok(v, err)
		n++
	}
	return n
}

func TestPausedUsageIsNeverBilled(t *testing.T) {
	s := newShop(t, Config{})
	sub := s.subscribe("trial_period_days=2&trial_settings[end_behavior][missing_payment_method]=pause")
	s.use("100", 3*day, 3*day)
	s.wants(40*day, "")
	ok(s.sc.V1Subscriptions.Resume(t.Context(), sub.ID, nil))
	s.use("20", 41*day, 41*day)
	s.wants(75*day, "cycle paid 20")
}

func TestPausedSubscriptionIsCanceledInTime(t *testing.T) {
	s := newShop(t, Config{})
	end := opening.Add(5 * day).Unix()
	sub := s.subscribe(fmt.Sprint("trial_period_days=2&trial_settings[end_behavior][missing_payment_method]=pause&cancel_at=", end))
	s.wants(6*day, "")
	if got := s.get(sub.ID); got.Status != stripe.SubscriptionStatusCanceled || got.EndedAt != end {
		t.Errorf("it is %s, and ended at %d", got.Status, got.EndedAt)
	}
}

func TestLines(t *testing.T) {
	s := newShop(t, Config{Invoicing: Invoicing{Readings: Readings{QuantityDecimal: true, TransformedQuantity: true}}})
	sub := s.subscribe("")
	tiers := "billing_scheme=tiered&tiers[0][up_to]=10&tiers[0][flat_amount]=5&tiers[1][up_to]=20&tiers[2][up_to]=inf&tiers[2][unit_amount]=1&tiers_mode="
	add := func(price string) string {
		s.at(0)
		return ok(s.sc.V1SubscriptionItems.Create(t.Context(), &stripe.SubscriptionItemCreateParams{Subscription: &sub.ID, Price: &price})).ID
	}
	for _, form := range []string{tiers + "graduated", tiers + "volume", "unit_amount=1&transform_quantity[divide_by]=10&transform_quantity[round]=up", tiers + "graduated"} {
		add(s.price(form))
	}
	ok(s.sc.V1SubscriptionItems.Delete(t.Context(), add(s.price("unit_amount=1")), nil))
	s.use("25.75", day, day)
	s.wants(february+day, "cycle paid 25 10 0 10 5 25 3 10 0 10 5")
	in := ok(s.sc.V1Invoices.Retrieve(t.Context(), s.invoices()[0].ID, nil))
	if len(in.Lines.Data) != 10 || !in.Lines.HasMore || !strings.Contains(string(in.LastResponse.RawJSON), `"quantity_decimal":"5.75"`) {
		t.Errorf("got %s", in.LastResponse.RawJSON)
	}
}

func TestInvoiceEvents(t *testing.T) {
	s := newShop(t, Config{Invoicing: Invoicing{EventDelay: time.Minute, Readings: Readings{OldEvents: true}}})
	s.subscribe("")
	for _, step := range []struct {
		at   time.Duration
		want string
	}{
		{0, ""},
		{40 * time.Second, "invoice.finalized"},
		{day, "invoice.finalized customer.subscription.created"},
		{31 * day, "invoice.finalized customer.subscription.updated"},
	} {
		s.at(step.at)
		var got []string
		types := stripe.StringSlice([]string{"invoice.finalized", "customer.subscription.created", "customer.subscription.updated"})
		for e, err := range s.sc.V1Events.List(t.Context(), &stripe.EventListParams{Types: types}) {
			got = append(got, string(ok(e, err).Type))
			if o := e.Data.Object; e.APIVersion != "2025-02-24.acacia" || o["subscription"] == nil && o["current_period_end"] == nil {
				t.Errorf("got %s %v", e.APIVersion, o)
			}
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("after %v: got %v, want %s", step.at, got, step.want)
		}
	}
	if got := s.Reads(); got != 5 {
		t.Errorf("%d reads, want 5", got)
	}
}

func TestInvoicePermissions(t *testing.T) {
	for code, name := range map[stripe.ErrorCode]string{"": "'rak_plan_read'", "more_permissions_required": "'plan_read'"} {
		_, server := start(t, Config{
			Keys: []Key{{Secret: "rk_test_1", Allow: []string{"/v1/invoices"}}}, Invoicing: Invoicing{Readings: Readings{PermissionCode: code != ""}},
		})
		sc := client(server.URL, "rk_test_1")
		countAll(sc.V1Invoices.List(t.Context(), &stripe.InvoiceListParams{}))
		_, err := sc.V1Prices.Retrieve(t.Context(), "price_1", nil)
		if e := refusal(t, err); e.HTTPStatusCode != http.StatusForbidden || e.Code != code || !strings.Contains(e.Msg, name) {
			t.Errorf("got %v", e)
		}
	}
}

// What the sandbox doesn't imitate is refused, and changes nothing.
func TestInvoicingRefuses(t *testing.T) {
	s := newShop(t, Config{})
	sub := s.subscribe("")
	weekly := s.price("unit_amount=1&recurring[interval]=week")
	for form, param := range map[string]string{
		"backdate_start_date=1": "backdate_start_date", "billing_thresholds[amount_gte]=100": "billing_thresholds[amount_gte]",
		"expand[]=latest_invoice": "expand[0]", "items[0][price]=" + weekly: "items", "cancel_at=5": "cancel_at", "trial_end=soon": "trial_end",
		"items[0][deleted]=true&items[0][id]=" + sub.Items.Data[0].ID: "items",
	} {
		wantRefusal(t, post(t, s.url+"/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now&"+form, nil), http.StatusBadRequest, param)
	}
	for _, path := range []string{"subscription_schedules", "test_helpers/test_clocks", "invoices/create_preview"} {
		wantRefusal(t, post(t, s.url+"/v1/"+path, "", nil), http.StatusNotFound, "")
	}
	s.wants(day, "")
}

// Each call closes one month, whatever its length and the delays. A meter that is created later is billed too.
func TestClosePeriod(t *testing.T) {
	for _, grace := range []time.Duration{-1, 72 * time.Hour} {
		t.Run(grace.String(), func(t *testing.T) {
			s := newShop(t, Config{Subscribed: []string{"cus_1", "cus_1"}, Invoicing: Invoicing{DraftDelay: time.Hour, Grace: grace}})
			s.call("POST", "/v1/billing/meters", "display_name=m&event_name=mails&default_aggregation[formula]=sum")
			s.use("100", -time.Hour, 0)
			for months := range 4 {
				s.call("POST", "/_sandbox/close", "")
				s.wants(s.Now().Sub(s.zero), "cycle paid 100 0 0"+strings.Repeat("; cycle paid 0 0 0", months))
			}
		})
	}
}

func TestLongerIntervalIsBilledAtItsOwnRenewal(t *testing.T) {
	s := newShop(t, Config{})
	fee := s.call("POST", "/v1/prices", monthly+"recurring[interval_count]=2&unit_amount=900")
	s.subscribe("billing_mode[type]=flexible&items[1][quantity]=7&items[1][price]=" + fee)
	s.wants(95*day, "cycle paid 0; cycle paid 0 7; cycle paid 0")
}

func TestDeclinedRenewal(t *testing.T) {
	s := newShop(t, Config{})
	sub := s.subscribe("default_payment_method=pm_card_chargeCustomerFail")
	s.use("100", day, day)
	s.wants(february+day, "cycle open 100")
	statuses := []stripe.SubscriptionStatus{sub.Status, s.get(sub.ID).Status}
	s.wants(62*day, "cycle open 100; cycle draft 0")
	statuses = append(statuses, s.get(sub.ID).Status)
	s.call("POST", "/v1/invoices/"+s.invoices()[0].ID+"/pay", "")
	if got := fmt.Sprint(append(statuses, s.get(sub.ID).Status)); got != "[active past_due unpaid active]" {
		t.Errorf("the statuses are %s", got)
	}
}
