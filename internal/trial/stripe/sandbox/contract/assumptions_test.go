package contract

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// assumptions are what weir relies on when it bills usage that an invoice has missed. Each says what weir's own reader
// makes of a story. Prices are numbered as they were created, and times count from the story's first minute.
var assumptions = []probe{
	{
		name:  "late usage is on no later invoice",
		usual: "price 1, 0h-24h: 100",
		play: func(s *story) string {
			s.start("")
			s.advance(day + 6*hour)
			s.use(5*hour, 7)
			return s.billed(2)
		},
	},
	{
		name:  "classic mode is the default, and drops the usage before a new price",
		usual: "keeps removed: false; price 2, 2h-24h: 5",
		play: func(s *story) string {
			s.create("&items[0][price]=" + s.price("") + s.card("pm_card_visa"))
			s.advance(2 * hour)
			s.use(hour, 100)
			s.swap("")
			s.useAt(3*hour, 5)
			return fmt.Sprintf("keeps removed: %t; %s", s.subscribed().KeepsRemoved, s.billed(1))
		},
	},
	{
		name:  "a change without proration waives the earlier usage",
		usual: "price 2, 2h-24h: 5",
		play: func(s *story) string {
			s.start("")
			s.swap("&proration_behavior=none")
			s.useAt(3*hour, 5)
			return s.billed(1)
		},
	},
	{
		name:  replacedPrice,
		usual: "price 1, 0h-2h: 100; price 2, 2h-24h: 5",
		play: func(s *story) string {
			s.start("")
			s.swap("")
			s.useAt(3*hour, 5)
			return s.billed(1)
		},
	},
	{
		name:  "an unpaid update is voided with its usage, and earlier items stay pending",
		usual: "pending: true; price 1, 0h-2h: 100; price 2, 2h-4h: 20 void",
		play: func(s *story) string {
			s.start("")
			s.swap("")
			s.useAt(3*hour, 20)
			s.update(s.card(failingCard))
			s.advance(4 * hour)
			s.swap("&proration_behavior=always_invoice&payment_behavior=pending_if_incomplete")
			term := settle.Term{Subscription: s.subscription.ID, Price: s.prices[0]}
			pending, err := s.reader().Pending(s.Context(), s.customer, term, budget())
			s.must(err)
			return fmt.Sprintf("pending: %t; %s", pending == settle.ItemPending, s.billed(1))
		},
	},
	{
		name:  "events tell of a pause and its end",
		usual: "active paused",
		play: func(s *story) string {
			s.create(flexible + "&items[0][price]=" + s.price("") +
				"&trial_period_days=1&trial_settings[end_behavior][missing_payment_method]=pause")
			s.advance(day + 2*hour)
			s.update(s.card("pm_card_visa"))
			s.call("POST", "/v1/subscriptions/"+s.subscription.ID+"/resume", "billing_cycle_anchor=now")
			var kinds []string
			s.await("two events", func() bool {
				kinds = s.endedTerms()
				return len(kinds) >= 2
			})
			return strings.Join(kinds, " ")
		},
	},
	{
		name:  "the renewals of an unpaid subscription stay drafts",
		usual: "uncollected: true; the latest invoice is a draft",
		play: func(s *story) string {
			s.start("")
			s.update(s.card(failingCard))
			at := 6 * hour
			for status := ""; status != "unpaid"; {
				if status == "canceled" || at > 65*day {
					s.Skip("in the account's settings for failed payments, choose to mark the subscription as unpaid")
				}
				at += day
				s.advance(at)
				status = s.call("GET", "/v1/subscriptions/"+s.subscription.ID, "").Status
			}
			s.advance(at + day)
			return fmt.Sprintf("uncollected: %t; the latest invoice is a %s", s.subscribed().Uncollected, s.latestInvoice().Status)
		},
	},
	{
		name:  "negative values lower a sum, down to 0",
		usual: "price 1, 0h-24h: 70",
		play: func(s *story) string {
			s.start("")
			s.useAt(3*hour, -30)
			s.useAt(day+3*hour, 5)
			s.useAt(day+4*hour, -9)
			return s.billed(2)
		},
	},
	{
		name:  "cancelling without an invoice drops the usage",
		usual: "nothing",
		play: func(s *story) string {
			s.start("")
			s.call("DELETE", "/v1/subscriptions/"+s.subscription.ID, "")
			return s.billed(1)
		},
	},
	{
		name:  "lines are cut at the minute of the period",
		usual: "price 1, 0h-24h: 102; price 1, 24h-48h: 1",
		play: func(s *story) string {
			s.start("")
			s.advance(day - time.Second)
			s.use(day-21*time.Second, 2)
			s.use(day-10*time.Second, 1)
			return s.billed(2)
		},
	},
	{
		name:  "last goes by timestamp, and starts at 0 in each period",
		usual: "price 1, 0h-24h: 8",
		play: func(s *story) string {
			s.event += "_last"
			s.createMeter("last")
			s.subscribe(s.price(""), "")
			s.useAt(3*hour, 8)
			s.reportAt(hour, 3, 3)
			return s.billed(2)
		},
	},
	{
		name: "a price for each 1000 shows the usage or the packages", switches: `{"transformed_quantity": true}`,
		usual: "price 1, 0h-24h: 2500 or thousands", other: "price 1, 0h-24h: 3 or thousands", // weir allows for both
		play: func(s *story) string {
			s.subscribe(s.price("&transform_quantity[divide_by]=1000&transform_quantity[round]=up"), "")
			s.useAt(hour, 2500)
			return s.billed(1)
		},
	},
}

const (
	replacedPrice = "the item of a replaced price has that price, and the period of its usage"
	failingCard   = "pm_card_chargeCustomerFail"
)

// useAt lets a time pass, and reports the only usage of its hour.
func (s *story) useAt(at time.Duration, value float64) {
	s.advance(at + time.Minute)
	s.reportAt(at, value, value)
}

// reportAt reports usage, and waits until its hour has a sum.
func (s *story) reportAt(at time.Duration, value, sum float64) {
	if o := s.report(at, value, ""); o.Error != nil {
		s.Fatal(o.Error.Message)
	}
	from := s.zero.Add(at).Truncate(hour)
	s.await("the hour's sum", func() bool {
		return slices.ContainsFunc(s.sumsOf(from, from.Add(hour)).Data, func(o object) bool {
			return math.Abs(o.Sum-sum) < 0.001
		})
	})
}

func (s *story) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// reader is what relays read invoices with.
type reader interface {
	feeds.Feed
	Pending(context.Context, string, settle.Term, *feeds.Budget) (settle.ItemState, error)
	Updates(context.Context, time.Time, string, *feeds.Budget) ([]settle.Update, string, error)
}

func (s *story) reader() reader {
	e, err := stripe.New(stripe.Config{Key: stripe.Key(s.key), URL: s.url})
	s.must(err)
	return fromstripe.Of(e).InvoiceFeed().(reader)
}

func budget() *feeds.Budget { return &feeds.Budget{Max: 100} }

// billed lets some periods end, and describes the lines with a quantity that weir reads.
func (s *story) billed(periods int) string {
	for n := 1; n <= periods; n++ {
		s.advance(time.Duration(n)*day + 6*hour)
	}
	lines, err := s.reader().Lines(s.Context(), feeds.Query{Customer: s.customer, Since: s.zero.Add(-hour)}, budget())
	s.must(err)
	slices.SortStableFunc(lines, func(a, b feeds.Line) int { return a.Start.Compare(b.Start) })
	first := s.zero.Truncate(time.Minute)
	var all []string
	for _, l := range lines {
		if l.Quantity.IsZero() && !l.Bare {
			continue
		}
		text := fmt.Sprintf("price %d, %vh-%vh: %s", slices.Index(s.prices, l.Price)+1,
			l.Start.Sub(first).Hours(), l.End.Sub(first).Hours(), l.Quantity)
		switch {
		case l.Void:
			text += " void"
		case l.Skip != "":
			text += " skipped, as " + l.Skip
		case l.MeterID != s.meter:
			text += " of another meter"
		case l.DivideBy == 1000:
			text += " or thousands"
		}
		all = append(all, text)
	}
	return cmp.Or(strings.Join(all, "; "), "nothing")
}

func (s *story) subscribed() feeds.Subscription {
	all, err := s.reader().Subscriptions(s.Context(), s.customer, budget())
	if s.must(err); len(all) != 1 {
		s.Fatalf("weir reads %d subscriptions", len(all))
	}
	return all[0]
}

// endedTerms returns the kinds of the customer's terms whose end weir reads in the events, in alphabetical order.
func (s *story) endedTerms() (kinds []string) {
	for page, more := "", true; more; more = page != "" {
		updates, next, err := s.reader().Updates(s.Context(), s.zero, page, budget())
		s.must(err)
		page = next
		for _, u := range updates {
			for _, term := range u.Ended {
				if u.Customer == s.customer {
					kinds = append(kinds, string(term.Kind))
				}
			}
		}
	}
	slices.Sort(kinds)
	return kinds
}
