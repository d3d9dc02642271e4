package stripe

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// The meter event stream responds with 200 even to events that it later drops, whereas a single call is validated at
// once. So A METER'S ITEMS OVERFLOW TO THE STREAM ONLY WHILE RECENT SINGLE CALLS VERIFY THAT STRIPE ACCEPTS THEM:
//
//	if a single call for the meter     then
//	is accepted                        the meter's items may overflow for the time verifiedFor
//	is refused for the meter           none of them may, until a single call is accepted again
//	is refused for its customer        that customer's items may not, until one of them is accepted
//	is refused for an unknown reason   none of them may, until a single call is accepted again
//
// Events that were streamed just before a refusal may have been dropped. That period is reported as an exporter.Lapse,
// and the reconciler later checks its items against Stripe's sums.

const (
	// verifiedFor is how long after an accepted single call the meter's items may overflow.
	verifiedFor = 5 * time.Second
	// validatedWithin is how long Stripe is assumed to take to validate an event that it got by the stream.
	validatedWithin = 2 * time.Second
	// customerVerdictWait is how long an item of a refused customer waits for the response to that customer's next
	// single call.
	customerVerdictWait = time.Second
	// maxRefusedCustomers limits the refused customers that are remembered.
	maxRefusedCustomers = 10_000
)

// verification records which meters and customers Stripe has accepted or refused in its latest single calls. It is safe
// for concurrent use.
type verification struct {
	features map[string]Feature
	lapsed   chan struct{} // signalled when lapses has entries

	mu        sync.Mutex
	meters    map[string]*meterRecord // only meters that add up their events, and have had an accepted call
	customers map[string]refusedCall  // the latest refusal of each customer that Stripe doesn't know
	verdict   chan struct{}           // is closed and replaced when customers changes
	lapses    map[lapseKey]*exporter.Lapse

	byName  map[string]string // cached result of names; never modified, only replaced
	validTo time.Time         // when byName expires; zero if it is outdated
}

// meterRecord has the results of a meter's latest single calls.
type meterRecord struct {
	began, accepted time.Time   // when the latest accepted call began and ended
	refused         refusedCall // the latest refusal, unless a call that began after it was accepted
}

func (m *meterRecord) isVerified(now time.Time) bool {
	return m.refused.at.IsZero() && now.Sub(m.accepted) < verifiedFor
}

type refusedCall struct {
	at      time.Time
	outcome exporter.Outcome
}

// lapseKey groups the lapses that one statement can record: those of a meter, for all customers or for listed ones.
type lapseKey struct {
	meter  string
	forAll bool
}

func newVerification(features map[string]Feature) *verification {
	return &verification{
		features:  features,
		lapsed:    make(chan struct{}, 1),
		meters:    map[string]*meterRecord{},
		customers: map[string]refusedCall{},
		verdict:   make(chan struct{}),
		lapses:    map[lapseKey]*exporter.Lapse{},
	}
}

// recordSingleCall records whether Stripe has accepted or refused the meter and the customer of a single call.
func (e *Exporter) recordSingleCall(ev *payload.Event, o exporter.Outcome, began time.Time) {
	if !e.cfg.overflows() || ev.Cancel != nil {
		return
	}
	switch {
	case o.Kind == exporter.Quarantined:
		e.verification.refuse(ev, refusedCall{at: e.now(), outcome: o})
	case o.Kind == exporter.Accepted && o.Code != exporter.Duplicate && fitsTheStream(ev):
		adds, _ := e.account.Adds(ev.Meter)
		e.verification.accept(ev, adds, began, e.now())
	}
}

// accept records an accepted single call. That clears only the refusals from before the call began. adds says whether
// the meter adds up its events. If it doesn't, its record is deleted: the meter may have been replaced by one with
// another formula.
func (v *verification) accept(ev *payload.Event, adds bool, began, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r, refused := v.customers[ev.Customer]; refused && began.After(r.at) {
		delete(v.customers, ev.Customer)
		v.announce()
	}
	m := v.meters[ev.Meter]
	if !adds {
		if m != nil {
			delete(v.meters, ev.Meter)
			v.validTo = time.Time{}
		}
		return
	}
	if m == nil {
		m = &meterRecord{}
		v.meters[ev.Meter] = m
	}
	if began.Before(m.refused.at) {
		return
	}
	if !m.isVerified(now) {
		v.validTo = time.Time{}
	}
	*m = meterRecord{began: began, accepted: now}
}

// refuse records a refused single call, and a lapse for the items that were streamed before it. Of consecutive refusals
// of a whole meter or of an unknown customer, only the first adds a lapse.
func (v *verification) refuse(ev *payload.Event, r refusedCall) {
	v.mu.Lock()
	defer v.mu.Unlock()
	m := v.meters[ev.Meter]
	if m == nil { // no item of this meter has overflowed
		return
	}
	if r.outcome.Code == codeNoSuchCustomer {
		v.refuseCustomer(ev, r)
		return
	}
	switch {
	case !concernsMeter(r.outcome.Code):
		v.addLapse(ev.Meter, []string{ev.Customer}, r.at.Add(-verifiedFor), r)
	case !concernsMeter(m.refused.outcome.Code):
		v.addLapse(ev.Meter, nil, m.began, refusedCall{at: earlier(r.at, m.accepted.Add(verifiedFor)), outcome: r.outcome})
	}
	m.refused = r
	v.validTo = time.Time{}
}

func (v *verification) refuseCustomer(ev *payload.Event, r refusedCall) {
	if _, known := v.customers[ev.Customer]; !known {
		if len(v.customers) >= maxRefusedCustomers {
			clear(v.customers) // their next single calls will be refused again, which restores the entries
		}
		for meter := range v.meters {
			v.addLapse(meter, []string{ev.Customer}, r.at.Add(-verifiedFor), r)
		}
	}
	v.customers[ev.Customer] = r
	v.announce()
}

// codeNoSuchCustomer is the code of the rule for a customer that Stripe doesn't know.
const codeNoSuchCustomer = "customer_not_found"

// concernsMeter reports whether the code of a refusal says that Stripe takes no event of the meter.
func concernsMeter(code string) bool {
	return code == "meter_inactive" || code == "no_customer" || code == "no_value"
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// announce wakes the callers of awaitCustomers. mu must be held.
func (v *verification) announce() {
	close(v.verdict)
	v.verdict = make(chan struct{})
}

// addLapse records that the stream may have dropped events between from and the refusal r. If customers is nil, that
// concerns all customers of the meter.
func (v *verification) addLapse(meter string, customers []string, from time.Time, r refusedCall) {
	from = from.Add(-validatedWithin)
	key := lapseKey{meter: meter, forAll: customers == nil}
	l := v.lapses[key]
	if l == nil {
		l = &exporter.Lapse{Names: v.namesOf(meter), From: from}
		v.lapses[key] = l
	}
	// Bound the list: a relay that only calls Drain never collects the lapses.
	if len(l.Customers) < maxRefusedCustomers {
		l.Customers = append(l.Customers, customers...)
	}
	l.From = earlier(l.From, from)
	l.Until = r.at
	l.Cause = machine.Cause{Code: r.outcome.Code, Detail: r.outcome.Detail}
	select {
	case v.lapsed <- struct{}{}:
	default:
	}
}

func (v *verification) takeLapses() (all []exporter.Lapse) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for l := range maps.Values(v.lapses) {
		all = append(all, *l)
	}
	clear(v.lapses)
	return all
}

// namesOf returns the names by which payloads refer to a meter.
func (v *verification) namesOf(meter string) []string {
	names := []string{meter}
	for name, feature := range v.features {
		if feature.Meter == meter {
			names = append(names, "feature "+name)
		}
	}
	return names
}

// names returns the meters whose items may overflow now, under each name by which a payload can refer to them.
func (v *verification) names(now time.Time) map[string]string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if now.Before(v.validTo) {
		return v.byName
	}
	v.byName = map[string]string{}
	v.validTo = now.Add(verifiedFor)
	for meter, m := range v.meters {
		if !m.isVerified(now) {
			continue
		}
		v.validTo = earlier(v.validTo, m.accepted.Add(verifiedFor))
		for _, name := range v.namesOf(meter) {
			v.byName[name] = meter
		}
	}
	return v.byName
}

// withhold returns the outcome of a batch's member that must not be sent to the stream now, or nil. awaitsCustomer is true if
// the reason is that Stripe has refused the member's customer. The caller then passes the member to awaitCustomers,
// which may replace the outcome.
//
// An item that may have reached the stream already can't change its route. So it is withheld only while Stripe refuses
// its meter: the stream would then drop the resend, and weir would count it as accepted.
func (v *verification) withhold(m member, now time.Time) (held *exporter.Outcome, awaitsCustomer bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	meter := v.meters[m.event.Meter]
	_, customerRefused := v.customers[m.event.Customer]
	switch {
	case meter == nil: // another relay has chosen its route
		return nil, false
	case !m.item.Untried && concernsMeter(meter.refused.outcome.Code):
		return postpone(codeUnverified, "waits while Stripe refuses events of this meter: "+
			"the item must be resent by the meter event stream, which would drop it silently", verifiedFor), false
	case !m.item.Untried:
		return nil, false
	case !meter.isVerified(now):
		return postpone(codeUnverified, "waits until Stripe's regular API accepts an event of this meter, "+
			"since the meter event stream can drop events silently", time.Millisecond), false
	case customerRefused:
		return postpone(codeUnverified, "waits, because Stripe has just refused another event of this customer",
			customerVerdictWait), true
	}
	return nil, false
}

// codeUnverified is the code of an item that was claimed for the stream, but withheld because single calls haven't
// verified its meter or customer.
const codeUnverified = "unvouched"

// awaitCustomers takes members whose customers Stripe has refused, and waits for each one's next single call. That call is
// usually in flight already, which is why the member overflowed. If Stripe refuses the customer again after the member
// was claimed, the member is quarantined with the same reason. If Stripe accepts the call, the member is due at once.
// Without this, a large backlog of an unknown customer would be quarantined at only one item for each claim.
func (v *verification) awaitCustomers(ctx context.Context, members []member, claimed time.Time) {
	ctx, cancel := context.WithTimeout(ctx, customerVerdictWait)
	defer cancel()
	for {
		v.mu.Lock()
		members = slices.DeleteFunc(members, func(m member) bool {
			r, refused := v.customers[m.event.Customer]
			switch {
			case !refused:
				m.out.After = time.Millisecond
			case r.at.After(claimed):
				*m.out = *quarantine(payload.Problemf(r.outcome.Code, "%s", r.outcome.Detail))
			default:
				return false
			}
			return true
		})
		verdict := v.verdict
		v.mu.Unlock()
		if len(members) == 0 {
			return
		}
		select {
		case <-verdict:
		case <-ctx.Done():
			return
		}
	}
}
