package contract

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// probe is a question that Stripe's documentation leaves open.
type probe struct {
	name     string
	play     func(*story) string
	usual    string // what it sees in the sandbox by default
	switches string // of sandbox.Readings and sandbox.Behaviour; "" if the sandbox has one reading
	other    string // what it sees with them
}

var probes = []probe{
	{
		name: "usage in the minute of a bound", switches: `{"cut_at_second": true}`,
		usual: "100", other: "101",
		play: func(s *story) string {
			s.start("")
			s.advance(day - time.Second)
			s.use(day-10*time.Second, 1)
			return s.quantities()
		},
	},
	{
		name: "usage exactly on the cut", switches: `{"bound_in_earlier": true}`,
		usual: "later", other: "earlier",
		play: func(s *story) string {
			s.start("")
			s.advance(day - time.Second)
			s.use(day-20*time.Second, 1)
			s.use(day-10*time.Second, 2)
			s.use(day, 4)
			got := s.quantities()
			periods := map[string]string{"100": "later", "103": "later", "101": "earlier", "107": "earlier"}
			return cmp.Or(periods[got], got)
		},
	},
	{
		name: "a fraction", switches: `{"quantity_decimal": true}`,
		usual: "100 ", other: "100 100.5",
		play: func(s *story) string {
			s.start("")
			s.use(hour, 0.5)
			l := s.lines()[0]
			return l.Quantity.String() + " " + l.Decimal
		},
	},
	{
		name: "a price that divides", switches: `{"transformed_quantity": true}`,
		usual: "95", other: "10",
		play: func(s *story) string {
			s.subscribe(s.price("&transform_quantity[divide_by]=10&transform_quantity[round]=up"), "")
			s.advance(2 * hour)
			s.use(hour, 95)
			return s.quantities()
		},
	},
	{
		name: "the line after a threshold", switches: `{"threshold_remainders": true}`,
		usual: "120", other: "20",
		play: func(s *story) string {
			s.reachThreshold("")
			s.use(3*hour, 20)
			return s.quantities()
		},
	},
	{
		name: "the quantity of a removed price", switches: `{"bare_invoice_items": true}`,
		usual: "100", other: "1",
		play: func(s *story) string {
			return s.removed().Quantity.String()
		},
	},
	{
		name: "the parent of a removed price", switches: `{"removed_under_item": true}`,
		usual: "invoice_item_details", other: "subscription_item_details",
		play: func(s *story) string {
			return s.removed().Parent.Type
		},
	},
	{
		name: "a removed price as a proration", switches: `{"removed_is_proration": true}`,
		usual: "false", other: "true",
		play: func(s *story) string {
			parent := s.removed().Parent
			return fmt.Sprint(parent.Item.Proration || parent.InvoiceItem.Proration)
		},
	},
	{
		name: "the seconds of a new price", switches: `{"whole_period_lines": true}`,
		usual: "79200", other: "86400",
		play: func(s *story) string {
			s.start("")
			s.swap("&proration_behavior=none")
			period := s.lines()[0].Period
			return fmt.Sprint(period.End - period.Start)
		},
	},
	{
		name: "the grace of a last invoice", switches: `{"last_invoice_has_grace": true}`,
		usual: "100", other: "103",
		play: func(s *story) string {
			s.start("&cancel_at_period_end=true")
			s.duringGrace()
			return s.quantities()
		},
	},
	{
		name: "the grace beside a changed price", switches: `{"freeze_only_changed": true}`,
		usual: "100", other: "103",
		play: func(s *story) string {
			s.start("&items[1][price]=" + s.price(""))
			s.swap("&proration_behavior=none")
			s.duringGrace()
			return strings.TrimPrefix(s.quantities(), "0 ")
		},
	},
	{
		name: "two items on a meter", switches: `{"oldest_item_bills": true}`,
		usual: "100 100", other: "0 100",
		play: func(s *story) string {
			s.start("&items[1][price]=" + s.price(""))
			return s.quantities()
		},
	},
	{
		name: "the usage before a reset of the anchor", switches: `{"usage_left_pending": true}`,
		usual: "invoiced", other: "pending",
		play: func(s *story) string {
			s.start("")
			s.advance(2 * hour)
			s.update("billing_cycle_anchor=now")
			term := settle.Term{Subscription: s.subscription.ID, Price: s.prices[0]}
			item, err := s.reader().Pending(s.Context(), s.customer, term, budget())
			s.must(err)
			if item == settle.NoItem {
				return "invoiced"
			}
			return "pending"
		},
	},
	{
		name: "a trial", switches: `{"empty_trial_lines": true}`,
		usual: "100", other: "0",
		play: func(s *story) string {
			s.start("&trial_period_days=1")
			return s.quantities()
		},
	},
	{
		name: "listing by a deleted customer", switches: `{"deleted_unlisted": true}`,
		usual: "accepted", other: "refused",
		play: func(s *story) string {
			s.start("")
			s.call("DELETE", "/v1/customers/"+s.customer, "")
			return s.try("GET", "/v1/subscriptions?status=all&customer="+s.customer, "").outcome()
		},
	},
	{
		name: "usage of a deleted customer", switches: `{"unknown_customer": "sync"}`,
		usual: "accepted", other: "refused",
		play: func(s *story) string {
			s.start("")
			s.call("DELETE", "/v1/customers/"+s.customer, "")
			return s.report(hour, 1, "").outcome()
		},
	},
	{
		name:  "the sums of a deleted customer",
		usual: "refused",
		play: func(s *story) string {
			s.start("")
			s.call("DELETE", "/v1/customers/"+s.customer, "")
			return s.sums().outcome()
		},
	},
	{
		name:  "reading a deleted customer",
		usual: "true",
		play: func(s *story) string {
			s.start("")
			s.call("DELETE", "/v1/customers/"+s.customer, "")
			return fmt.Sprint(s.call("GET", "/v1/customers/"+s.customer, "").Deleted)
		},
	},
	{
		name: "an exact sum of fractions", switches: `{"float_sums": true}`,
		usual: "true", other: "false",
		play: func(s *story) string {
			s.use(0, slices.Repeat([]float64{0.15}, 60)...)
			return fmt.Sprint(s.sums().Data[0].Sum == 9)
		},
	},
	{
		name: "a value with a fraction", switches: `{"whole_numbers_only": true}`,
		usual: "accepted", other: "refused",
		play: func(s *story) string {
			return s.report(0, 0.5, "").outcome()
		},
	},
	{
		name: "an unknown meter", switches: `{"unknown_meter": "async"}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			s.event += "_unknown"
			return s.report(0, 1, "").outcome()
		},
	},
	{
		name: "an inactive meter", switches: `{"archived_meter": "async"}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			s.call("POST", "/v1/billing/meters/"+s.meter+"/deactivate", "")
			return s.report(0, 1, "").outcome()
		},
	},
	{
		name: "a value that is no number", switches: `{"invalid_value": "async"}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			return s.report(0, "many", "").outcome()
		},
	},
	{
		name: "old usage", switches: `{"timestamp_too_old": "async"}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			return s.report(-40*day, 1, "").outcome()
		},
	},
	{
		name: "future usage", switches: `{"timestamp_too_new": "async"}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			return s.report(10*day, 1, "").outcome()
		},
	},
	{
		name: "the identifier of a cancelled event", switches: `{"reuse_cancelled": true}`,
		usual: "refused", other: "accepted",
		play: func(s *story) string {
			s.report(0, 1, "&identifier="+s.event)
			s.use(0, 1)
			s.call("POST", "/v1/billing/meter_event_adjustments",
				"type=cancel&event_name="+s.event+"&cancel[identifier]="+s.event)
			return s.report(0, 1, "&identifier="+s.event).outcome()
		},
	},
	{
		name:  "an unpaid first invoice",
		usual: "incomplete incomplete_expired true",
		play: func(s *story) string {
			s.start("&payment_behavior=default_incomplete&items[1][price]=" + s.call("POST", "/v1/prices", daily).ID)
			s.advance(day + hour)
			now := s.call("GET", "/v1/subscriptions/"+s.subscription.ID, "")
			return fmt.Sprintf("%s %s %t", s.subscription.Status, now.Status, now.EndedAt > 0)
		},
	},
	{
		name:  "a threshold that resets the anchor",
		usual: "subscription_threshold true",
		play: func(s *story) string {
			in := s.reachThreshold("&billing_thresholds[reset_billing_cycle_anchor]=true")
			now := s.call("GET", "/v1/subscriptions/"+s.subscription.ID, "")
			return fmt.Sprintf("%s %t", in.Reason, now.Anchor/60 == in.Lines.Data[0].Period.End/60)
		},
	},
	{
		name:  "a deleted plan",
		usual: "refused 100",
		play: func(s *story) string {
			price := s.price("")
			s.subscribe(price, "")
			s.advance(2 * hour)
			s.use(hour, 100)
			s.call("DELETE", "/v1/plans/"+price, "")
			return s.try("GET", "/v1/prices/"+price, "").outcome() + " " + s.quantities()
		},
	},
}
