package follow

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// This file is for another backlog of no table: the events of raw usage that a pass has set aside, since they exceed their
// meter's max_value. One may be real and the next a bug, so a person can decide about each by itself.

// MaxValue is the reason of those events. Their Source is "", even if they are rows of a followed table.
const MaxValue = "max_value"

var (
	billEvent = &problem.Answer{Verb: "bill", Command: "usage settle --why " + MaxValue, Title: "Bill this usage",
		Effect: "Relays send it, although it exceeds the meter's max_value. This can't be undone."}
	dismissEvent = &problem.Answer{Verb: "dismiss", Command: "usage settle --why " + MaxValue + " --dismiss",
		Title: "Give this usage up", Effect: "It is never billed. This can't be undone."}
)

var largeEvents = problem.Topic{Check: "usage", Button: topic.Button, Path: topic.Path}.Declare(problem.Kind{
	Code: "usage.max_value", Severity: problem.Ticket, Money: true, Answers: []*problem.Answer{billEvent, dismissEvent},
	Title: "Events exceed max_value"})

var largeEventsReason = reason{general: cause{
	what: "events exceed their meter's max_value",
	advice: "Bill an event if its quantity is right, or if you also bill a correction of it. If a wrong event is a row of a " +
		"followed table, correct that row first. Dismiss any other wrong event, and record the real usage as a new event.",
}}

// LargeEvent is an event that waits, since it exceeds its meter's max_value.
type LargeEvent struct {
	ID     int64
	Tenant string
	Meter  string
	Value  string
	At     time.Time
	Key    string // names the row of a followed table; may be ""
}

// mostEvents limits the large events that are shown one by one.
const mostEvents = 10

// largeEventsSQL returns the largest ones: of the tenants $1, with the id $2 unless that is 0, and noted until $3 unless
// that is NULL.
const largeEventsSQL = `
SELECT id, tenant_key, meter, trim_scale(value)::text, at, coalesce(key, '')
  FROM weir.large_events
 WHERE state = 'waiting' AND tenant_key = ANY ($1) AND $2::bigint IN (0, id) AND (noted_at <= $3) IS NOT FALSE
 ORDER BY abs(value) DESC, id
 LIMIT $4`

// LargestEvents returns the largest of the selected events that wait, among those of the tenants who pay for some usage.
func (s Selection) LargestEvents(ctx context.Context, db fetch.DB, usage []Waiting) ([]LargeEvent, error) {
	var until *time.Time
	if !s.Until.IsZero() {
		until = &s.Until
	}
	return fetch.Structs[LargeEvent](ctx, db, "read the events that exceed max_value", largeEventsSQL, payingTenants(usage), s.ID, until, mostEvents)
}

// Corrected returns sentences about the selected events whose correction is billed already, or "".
func (s Selection) Corrected(ctx context.Context, db fetch.DB, usage []Waiting, depth unbilled.Depth) (string, error) {
	found, err := unbilled.CorrectedEvents(ctx, db, payingTenants(usage), s.ID, depth)
	return unbilled.CorrectedWords(found), err
}

func payingTenants(usage []Waiting) (tenants []string) {
	for _, w := range usage {
		if !w.Free {
			tenants = append(tenants, w.Tenant)
		}
	}
	return tenants
}

// words describes the event, as in: 5,000 tokens of acme at 2026-03-01T14:00:00Z (id 7 in weir.large_events).
func (e LargeEvent) words() string {
	usage := unbilled.Add([]unbilled.Part{unbilled.PartOf(e.Meter, e.Tenant, e.Value, 1)})
	return sanitize.Line(fmt.Sprintf("%s at %s (id %d in weir.large_events)", usage.Whose(), units.Time(e.At), e.ID))
}

// largeEventsProblem is Problem for a backlog that has Events. It offers a decision about each, and one about all.
func (b Backlog) largeEventsProblem() problem.Case {
	var count int64
	for _, w := range slices.DeleteFunc(slices.Clone(b.Waiting), func(w Waiting) bool { return w.Free }) {
		count += w.Rows
	}
	largest := b.Events[0]
	text := "An event exceeds its meter's max_value, and isn't billed until you decide: " + largest.words() + "."
	fix := fmt.Sprintf("%s `%s --id %d` previews the bill, and bills the event only after you confirm. Adding `--dismiss` "+
		"gives the event up.",
		b.Advice(), b.settleCommand(), largest.ID)
	if count > 1 {
		text = fmt.Sprintf("%s exceed their meter's max_value, and aren't billed until you decide. That is %s. The largest is %s.",
			units.Plural(count, "event"), b.Usage().Whose(), largest.words())
		fix = fmt.Sprintf("%s `%s` lists the events and previews their bill, and bills them only after you confirm. Add "+
			"`--id ID` to select one event, and `--dismiss` to give the selected events up.",
			b.Advice(), b.settleCommand())
	}
	if b.Corrected != "" {
		text += " " + b.Corrected
	}
	p := largeEvents.New(fix, "%s", text)
	p.Subject = problem.Subject{Meter: largest.Meter, Tenant: largest.Tenant}
	p.Amount = largest.Value
	for _, sum := range b.Usage() {
		if sum.Meter == largest.Meter && !sum.Quantity.Unknown {
			p.Amount = sum.Quantity.Net()
		}
	}
	p.Since = b.since()
	for _, e := range b.Events {
		p.Offer(problem.Decision{
			Tenant: e.Tenant, Meter: e.Meter, Amount: e.Value,
			Text: fmt.Sprintf("The event of %s (id %d)", units.Time(e.At), e.ID),
			Args: problem.Args{"id": strconv.FormatInt(e.ID, 10)},
		})
	}
	if count > int64(len(b.Events)) {
		p.Offer(problem.Decision{Text: sanitize.Line("All " + units.Plural(count, "event") + ": " + b.Usage().Whose())})
	}
	return p
}
