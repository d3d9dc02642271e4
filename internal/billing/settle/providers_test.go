package settle_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// provider is a sandbox with one customer and one meter. It acts at the world's time.
type provider interface {
	subscribe(p plan, trial bool)
	change(act string, p plan)
	send(id string, at time.Time, amount int64)
	finalize()                // the drafts
	void(n int64) []time.Time // some invoice; it returns the starts of the lines that are no longer billed
	history() settle.History  // without lines
	lines() []line
}

type line struct {
	settle.Invoiced
	name           string
	cents          int64
	trial, revoked bool
}

func must[T comparable](problem T) {
	if problem != *new(T) {
		panic(fmt.Sprintf("%+v", problem))
	}
}

func (s story) reading(bit int) bool { return s.Readings>>bit&1 == 1 }

type stripeBooks struct {
	*invoicing.Books
	w      *world
	events *metering.World
	sub    *invoicing.Subscription
	ended  []ended
}

// ended is a term, and when its event is listed.
type ended struct {
	settle.Term
	listed time.Time
}

func newStripe(w *world) provider {
	meter := metering.Meter{ID: "meter", EventName: "usage"}
	if w.Aggregate == "count" || w.Aggregate == "last" {
		meter.Formula = w.Aggregate
	}
	seed := metering.Seed{Meters: []metering.Meter{meter}}
	rules := metering.Rules{AnyCustomer: func(string) bool { return true }, Behaviour: metering.Behaviour{}.WithDefaults()}
	b := &stripeBooks{w: w, events: metering.NewWorld(metering.Scope{}, rules, seed, w.now)}
	b.Books = invoicing.NewBooks(b.events, invoicing.Rules{
		DraftDelay:          time.Duration(w.Readings&1) * 25 * time.Minute,
		LastInvoiceHasGrace: w.reading(1), EmptyTrialLines: w.reading(2),
	})
	return b
}

func (b *stripeBooks) item(id string, p plan) []invoicing.ItemChange {
	price := invoicing.Price{Meter: "meter", Unit: units(p.First)}
	price.Interval = invoicing.Interval{Unit: "week", Count: int(p.length / week)}
	if p.UpTo > 0 {
		price.TiersMode = "graduated"
		price.Tiers = []invoicing.Tier{{UpTo: p.UpTo, Unit: units(p.First)}, {Unit: units(p.Then), Flat: units(p.Fee)}}
	}
	added, problem := b.AddPrice(price)
	must(problem)
	return []invoicing.ItemChange{{ID: id, Price: added.ID}}
}

func (b *stripeBooks) subscribe(p plan, trial bool) {
	b.At(b.w.now, nil)
	b.sub = &invoicing.Subscription{Customer: "customer", Flexible: b.w.Flexible, SendInvoice: b.w.reading(3)}
	if trial {
		b.sub.TrialEnd = b.w.now.Add(p.length)
	}
	c := invoicing.Change{Items: b.item("", p)}
	if p.halved {
		c.Coupons = append(c.Coupons, b.AddCoupon(invoicing.Coupon{Percent: units(50), Duration: "forever"}))
	}
	must(b.Subscribe(b.sub, c))
}

func (b *stripeBooks) change(act string, p plan) {
	b.At(b.w.now, nil)
	s := b.sub
	t := ended{Subscription: s.ID, End: b.w.now, listed: b.w.now}
	switch act {
	case "cancel", "leave":
		must(b.Cancel(s, act == "cancel", false))
		return
	case "reset":
		must(b.Update(s, invoicing.Change{ResetAnchor: true}))
		return
	case "pause":
		t.Kind = settle.ActiveTerm
		must(b.Suspend(s))
	case "resume":
		t.Kind = settle.PausedTerm
		must(b.Resume(s))
	default:
		c := invoicing.Change{Items: b.item(s.Items[0].ID, p)}
		if act == "unprorated" {
			c.Proration = "none"
		}
		t.Term = settle.Term{
			Subscription: s.ID, Meter: "meter", Kind: settle.PricedTerm, Price: s.Items[0].Price.ID,
			Start: s.Start, End: b.w.now, PeriodEnd: s.End, Next: c.Items[0].Price,
		}
		must(b.Update(s, c))
	}
	if b.w.reading(4) && len(b.ended)%2 == 0 {
		t.listed = t.listed.Add(30 * time.Minute)
	}
	b.ended = append(b.ended, t)
}

func (b *stripeBooks) send(id string, at time.Time, amount int64) {
	b.At(b.w.now, nil)
	fields := []metering.Field{{Key: metering.DefaultCustomerKey, Value: "customer"}, {Key: "value", Value: fmt.Sprint(amount)}}
	in := metering.Incoming{EventName: "usage", Identifier: id, Payload: fields, Timestamp: at.Unix(), Stamped: true}
	_, problem := b.events.Submit(&in, b.w.now, b.w.now)
	must(problem)
}

func (b *stripeBooks) finalize() { b.At(b.w.now, b.FinalizeDrafts) }

func (b *stripeBooks) void(n int64) (starts []time.Time) {
	b.At(b.w.now, nil)
	if len(b.Invoices) == 0 {
		return nil
	}
	if in := b.Invoices[int(n)%len(b.Invoices)]; b.Move(in, invoicing.Void) == nil {
		for _, l := range in.Lines {
			if !l.End.After(in.Created) {
				starts = append(starts, l.Start)
			}
		}
	}
	return starts
}

func (b *stripeBooks) history() settle.History {
	b.At(b.w.now, nil)
	h := settle.History{Meter: "meter", Known: settle.Span{Start: time.Unix(0, 0), End: b.w.now.Add(time.Second)}}
	for _, s := range b.Subscriptions {
		sub := settle.Subscription{
			ID: s.ID, Started: s.Created, Ended: s.Ended, Trial: settle.Span{Start: s.Created, End: s.TrialEnd},
			Renewed: s.Start, Periods: []settle.Item{{Start: s.Start, End: s.End}}, Added: s.Created, Flexible: s.Flexible,
		}
		if s.Status == invoicing.Paused {
			sub.Pause = settle.Span{Start: s.Start, End: b.w.now.Add(day)}
		}
		for _, t := range b.ended {
			if t.Subscription == s.ID && !t.listed.After(b.w.now) {
				sub.Terms = append(sub.Terms, t.Term)
			}
		}
		h.Subscriptions = append(h.Subscriptions, sub)
	}
	for _, in := range b.Invoices {
		if in.Status == invoicing.Draft {
			span := settle.Span{Start: in.Start, End: in.Created}
			h.Drafts = append(h.Drafts, settle.Draft{Span: span, Stalled: in.Finalizes.IsZero()})
		}
	}
	return h
}

func (b *stripeBooks) lines() (all []line) {
	for _, in := range b.Invoices {
		s, _ := b.Subscription(in.Subscription)
		for i, shown := range in.Lines {
			if in.Status == invoicing.Draft || shown.End.After(in.Created) {
				continue
			}
			if i == 0 || in.Lines[i-1].Price != shown.Price {
				void := in.Status == invoicing.Void
				all = append(all, line{name: shown.ID, trial: shown.Start.Before(s.TrialEnd), revoked: void,
					Subscription: s.ID, Price: shown.Price.ID, Start: shown.Start, End: shown.End,
					Period: in.Start, Fixed: in.FinalizedAt, Void: void})
			}
			l := &all[len(all)-1]
			l.Quantity = l.Quantity.Add(shown.Quantity.Decimal)
			l.cents += shown.Amount
			if len(in.Discounts) > 0 {
				l.cents -= in.Discounted()[i][0]
			}
		}
	}
	return all
}

type metronomeBooks struct {
	*metronome.Sandbox
	w                 *world
	customer, product string
	contracts         []settle.Subscription
	invoices          []metronome.Invoice // as of the latest history
}

func newMetronome(w *world) provider {
	config := metronome.Config{Clock: func() time.Time { return w.now }}
	b := &metronomeBooks{w: w, Sandbox: metronome.New(config)}
	metric := metronome.Summing("usage")
	if w.Aggregate == "last" {
		metric.Aggregation = "LATEST"
	}
	b.customer = b.AddCustomer(metronome.Customer{})
	b.product = b.AddProduct(metronome.Product{Metric: b.AddMetric(metric)})
	return b
}

func (b *metronomeBooks) subscribe(p plan, _ bool) {
	card := fmt.Sprint(len(b.contracts))
	rate := metronome.Rate{Card: card, Product: b.product, From: b.w.now, Entitled: true, Price: float64(p.First)}
	if p.UpTo > 0 {
		rate.Tiers = []metronome.Tier{{Size: float64(p.UpTo), Price: float64(p.First)}, {Price: float64(p.Then)}}
	}
	b.AddRate(rate)
	weekly := metronome.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}
	id := b.AddContract(metronome.Contract{Customer: b.customer, Card: card, From: b.w.now, Schedule: weekly})
	b.contracts = append(b.contracts, settle.Subscription{ID: id, Started: b.w.now, Flexible: true, Eventless: true})
}

func (b *metronomeBooks) change(string, plan) {
	latest := &b.contracts[len(b.contracts)-1]
	latest.Ended = b.w.now
	must(b.EndContract(latest.ID, b.w.now))
}

func (b *metronomeBooks) send(id string, at time.Time, amount int64) {
	value := map[string]string{"value": fmt.Sprint(amount)}
	must(b.Add(metronome.Event{TransactionID: id, CustomerID: b.customer, EventType: "usage", Timestamp: at, Properties: value}))
}

func (b *metronomeBooks) finalize() {}

func (b *metronomeBooks) void(n int64) []time.Time {
	all := b.Invoices(b.customer)
	in := all[int(n/2)%len(all)]
	if b.Void(in.ID) != nil {
		return nil
	} else if n%2 == 0 {
		return []time.Time{in.From}
	}
	_, err := b.Regenerate(in.ID)
	must(err)
	b.w.voided = true
	return nil
}

// history has a contract go on while it has a draft, and knows its price only from a draft's line.
func (b *metronomeBooks) history() settle.History {
	b.invoices = b.Invoices(b.customer)
	h := settle.History{Meter: "meter", Subscriptions: slices.Clone(b.contracts)}
	for i := range h.Subscriptions {
		s := &h.Subscriptions[i]
		s.Renewed = s.Ended
		for _, in := range slices.Backward(b.invoices) {
			if in.Contract != s.ID || in.Status != "DRAFT" {
				continue
			}
			s.Ended = time.Time{}
			s.Renewed = in.From
			s.Length = max(s.Length, in.To.Sub(in.From))
			if len(in.Items) > 0 {
				s.Periods = append(s.Periods, settle.Item{Start: in.From, End: in.To})
			}
		}
	}
	return h
}

func (b *metronomeBooks) lines() (all []line) {
	for _, in := range b.invoices {
		if in.Status == "DRAFT" || len(in.Items) == 0 {
			continue
		}
		l := line{name: in.ID, revoked: in.Status == "VOID",
			Subscription: in.Contract, Start: in.From, End: in.To, Period: in.From}
		l.Void = l.revoked && !slices.ContainsFunc(b.invoices, func(o metronome.Invoice) bool { return o.Replaces == in.ID })
		for _, it := range in.Items {
			l.Quantity = l.Quantity.Add(units(int64(*it.Quantity)))
			l.cents += int64(it.Total)
		}
		all = append(all, l)
	}
	return all
}
