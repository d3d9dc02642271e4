// Package prospect answers one question: will this usage be billed?
//
// The overview, the previews, an item's advice, the customer's page and weir explain ask it. It goes by what relays have
// stored of invoices, subscriptions and billing periods, and asks the provider nothing. So it may lag by a round, and its
// words say what weir knows: NO INVOICE IS PROMISED UNTIL WEIR HAS SEEN A PRICE FOR THE METER.
//
// Read returns the facts about each usage, and Judge words those of several for a person who is about to send them.
package prospect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/closing"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// gapSQL finds the gap that keeps u off every invoice. It has u, or else it lasts: nothing shows a subscription or a price
// that has begun since. A trial or a pause ends by itself, so only the first holds for those.
const gapSQL = `
SELECT g.cause, g.period_end, g.lasts, g.covers
  FROM (SELECT facts #>> '{Gap,cause}' AS cause, period_end, u.since BETWEEN period_start AND period_end AS covers,
               facts #>> '{Gap,cause}' NOT IN ('trial', 'pause')
               AND NOT EXISTS (SELECT FROM lines n
                                WHERE n.invoice <> '' AND (n.period_start > l.period_start OR u.since < l.period_start))
               AND NOT EXISTS (SELECT FROM spans p
                                WHERE (p.priced OR facts #>> '{Gap,cause}' IN ('unsubscribed', 'no_subscription'))
                                  AND (p.begins > l.period_start OR u.since < l.period_start)) AS lasts
          FROM lines l
         WHERE invoice = '' AND status <> 'equal' AND carried = 0 AND facts #>> '{Gap,cause}' = ANY ($3::text[])) g
 WHERE covers OR lasts
 ORDER BY covers DESC, period_end DESC
 LIMIT 1`

// linesSQL adds what the invoice lines of the customer's meter, and its subscriptions, say against u. $4 has each lane's
// meter ids. A span is priced unless it is known to be of another meter, and goes on until it is known to have ended.
// One of Stripe that ends before its period renews has had its price replaced or removed. A customer with a row without
// an item has contracts instead, to which that doesn't apply.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT *
      FROM weir.invoice_lines
     WHERE (exporter, customer, meter) = (u.lane COLLATE "C", u.customer COLLATE "C", u.meter COLLATE "C")
       AND mode = ANY ('{live,test}')
), periods AS MATERIALIZED (
    SELECT * FROM weir.periods p WHERE (p.customer, p.exporter) = (u.customer COLLATE "C", u.lane COLLATE "C")
), contracts AS (
    SELECT seen_at FROM periods WHERE item = ''
), spans AS MATERIALIZED (
    SELECT subscription, begins, ends, renews, repriced, after_trial, NOT flexible OR fate = 'dropped' AS drops,
           (ends < renews) IS TRUE AND NOT EXISTS (TABLE contracts) AS changed,
           least(begins, added) <= u.since AS begun, u.since < ends OR seen_at < ends AS goes_on,
           u.meter = '' OR NOT EXISTS (SELECT FROM jsonb_each_text($4::text::jsonb -> u.lane) m
                                        WHERE m.value = p.meter AND m.key <> u.meter) AS priced
      FROM periods p
     WHERE item <> ''
), billing AS (
    SELECT * FROM spans WHERE priced AND begins <= u.since AND u.since < ends
), invoiced AS (
    SELECT facts FROM lines WHERE invoice <> '' AND period_start <= u.since AND u.since < period_end
)
SELECT (SELECT to_json(gap) FROM (` + gapSQL + `) gap) AS gap,
       EXISTS (SELECT FROM lines WHERE invoice <> '') OR EXISTS (TABLE spans) AS subscribed,
       EXISTS (SELECT FROM lines WHERE invoice <> '') OR EXISTS (SELECT FROM spans WHERE priced) AS priced,
       NOT EXISTS (TABLE invoiced) AND EXISTS (SELECT FROM spans WHERE begun AND goes_on)
       AND NOT EXISTS (SELECT FROM spans WHERE priced AND goes_on) AS lacks_price,
       NOT EXISTS (TABLE invoiced) AND EXISTS (TABLE spans)
       AND NOT EXISTS (SELECT FROM spans WHERE priced AND begun) AS precedes_price,
       EXISTS (SELECT FROM invoiced WHERE facts ? 'Why')
       OR EXISTS (SELECT FROM lines WHERE invoice = '' AND u.since BETWEEN period_start AND period_end
                                      AND status <> 'equal') AS placed,
       (SELECT max(seen_at) FROM contracts) AS read_at,
       EXISTS (SELECT FROM lines WHERE invoice = '' AND u.since BETWEEN period_start AND period_end) AS in_gap,
       EXISTS (SELECT FROM spans WHERE priced AND ends = closing.ended AND changed) AS removed,
       (SELECT max(ends) FROM billing HAVING every(changed)) AS changed,
       (SELECT every(drops IS TRUE) FROM billing) AS drops,
       -- Whole periods last whole days.
       (SELECT min(ends) FROM billing b
         WHERE EXISTS (SELECT FROM spans n WHERE (n.subscription, n.begins) = (b.subscription, b.ends))
           AND NOT EXISTS (TABLE contracts)
           AND NOT EXISTS (SELECT FROM spans f
                            WHERE (f.subscription, f.renews) = (b.subscription, b.renews)
                              AND extract(epoch FROM f.renews - f.begins)::bigint % 86400 = 0)) AS shortened,
       (SELECT every(EXISTS (SELECT FROM spans n WHERE (n.subscription, n.begins) = (b.subscription, b.renews) AND n.after_trial))
          FROM billing b) AS before_trial_end,
       EXISTS (SELECT FROM lines
                WHERE ` + ledger.NeedsPersonSQL + `
                  AND u.since >= period_start AND (u.since < period_end OR invoice = '' AND u.since = period_end)) AS undecided`

// unlined says for each cause of a gap why no invoice bills its usage.
var unlined = map[settle.Cause]string{
	settle.Unsubscribed:   "had no subscription",
	settle.NoSubscription: "had no subscription",
	settle.Uninvoiced:     "had a subscription that ended without an invoice",
	settle.Unpriced:       "had no price for this meter",
	settle.NoPrice:        "had no price for this meter",
	settle.Removed:        "had no price for this meter",
	settle.Trial:          "was in a trial",
	settle.Pause:          "had a paused subscription",
}

// Used says whose usage something is, and of when.
type Used struct {
	Lane     string    `json:"lane"`
	Customer string    `json:"customer"`
	Meter    string    `json:"meter"` // the provider's
	Tenant   string    `json:"tenant"`
	At       time.Time `json:"since"`
}

// Prospect is what weir knows of the invoice for some usage.
type Prospect struct {
	Used
	Closes time.Time `json:"closes"`
	// Known reports that Closes follows from the customer's billing period. Otherwise it assumes periods of a month.
	Known bool `json:"known"`
	// Subscribed reports that weir has seen a subscription of the customer, or an invoice for the meter, at any time.
	Subscribed bool `json:"subscribed"`
	// Priced reports that such a subscription has had a price for the meter. Only then may an invoice be promised.
	Priced bool `json:"priced"`
	// ReadAt is when weir last read the customer's subscriptions, or zero if it never has.
	ReadAt time.Time `json:"read_at"`
	// Placed reports that the comparison of invoices has found the usage on a line that it can't compare, or on none.
	Placed bool `json:"placed"`
	// Finalized reports that weir has seen the invoice, which closed at that time.
	Finalized bool `json:"finalized"`
	// WrittenOff reports that what the invoice's line lacks is written off. Stays reports that it is known not to be
	// carried forward: the line allows none, or no subscription is left.
	WrittenOff bool `json:"written_off"`
	Stays      bool `json:"stays"`
	// Ended is by when the customer's last subscription had ended, or zero. Unsubscribed reports that the usage is later,
	// so that no invoice awaits it.
	Ended        time.Time `json:"ended"`
	Unsubscribed bool      `json:"unsubscribed"`
	// Removed reports that only the meter's price is known to have ended then. The subscription may go on.
	Removed bool `json:"removed"`
	// Changed is when the usage's price was replaced or removed within its period, or zero. The provider has settled the
	// earlier usage then, with no grace. Drops reports that such a change bills none of it.
	Changed time.Time `json:"changed"`
	Drops   bool      `json:"drops"`
	// InGap reports that the comparison of invoices has found the usage on no line, whatever has become of it since.
	InGap bool `json:"in_gap"`
	// Shortened is when the next period began, if the usage's own wasn't a whole one. Otherwise it is zero.
	Shortened time.Time `json:"shortened"`
	// Cut is when an invoice has ended the period before the usage early, if no later period is known. Otherwise it is zero.
	Cut time.Time `json:"cut"`
	// Gap is nil unless invoices or subscriptions show that the customer's usage gets on no invoice.
	Gap *Gap `json:"gap"`
	// Undecided reports that the usage's line, or its lack of one, waits for a person.
	Undecided bool `json:"undecided"`
}

// Gap is usage that no invoice bills, for a reason that holds for all usage of its time.
type Gap struct {
	Cause settle.Cause `json:"cause"`
	Until time.Time    `json:"period_end"` // its latest usage, or when the subscriptions were read
	// Covers reports that it has the time that was asked about, and Lasts that weir knows of no change since.
	Covers bool `json:"covers"`
	Lasts  bool `json:"lasts"`
}

// Why says what the customer had, to follow its name.
func (g *Gap) Why() string {
	if !g.Lasts {
		return unlined[g.Cause] + " at that time"
	}
	return fmt.Sprintf("%s at %s, and weir knows of no change since", unlined[g.Cause], units.Time(g.Until))
}

// Unseen reports whether nothing shows yet that the customer gets invoices at all.
func (p Prospect) Unseen() bool { return !p.Subscribed && !p.Known }

// Unbilled reports whether weir knows that no invoice awaits the usage.
func (p Prospect) Unbilled() bool { return p.Unsubscribed || p.Gap != nil && p.Gap.Covers }

// AwaitsLastInvoice reports whether the usage is from the last period of a subscription that has ended, and weir can't
// tell yet whether that has left an invoice.
func (p Prospect) AwaitsLastInvoice() bool {
	inLastPeriod := !p.Ended.IsZero() && !p.Closes.Before(p.Ended)
	return inLastPeriod && !p.Removed && !p.Finalized && !p.Placed && !p.Unbilled()
}

// Dropped reports whether a change of its price has probably kept the usage off the invoices.
func (p Prospect) Dropped() bool { return !p.Changed.IsZero() && (p.Drops || p.Removed) }

// stored is an element of what readSQL returns.
type stored struct {
	Prospect
	// LacksPrice reports that the customer's subscriptions have only prices for other meters, from the usage on.
	LacksPrice bool `json:"lacks_price"`
	// PrecedesPrice reports that the customer has subscriptions, but got no price for the meter before the usage.
	PrecedesPrice bool `json:"precedes_price"`
	// BeforeTrialEnd reports that the usage's period has ended with a trial.
	BeforeTrialEnd bool `json:"before_trial_end"`
}

// prospect adds what the subscriptions show before any invoice does. The lane's were last read at readAt.
func (s stored) prospect(readAt time.Time) Prospect {
	p := s.Prospect
	p.ReadAt = cmp.Or(p.ReadAt, readAt)
	switch {
	case p.Unbilled():
	case s.LacksPrice && !p.ReadAt.IsZero():
		p.Gap = &Gap{Cause: settle.NoPrice, Until: p.ReadAt, Covers: !p.At.After(p.ReadAt), Lasts: true}
	case s.PrecedesPrice && p.Gap == nil:
		p.Gap = &Gap{Cause: settle.NoPrice}
	case s.BeforeTrialEnd && p.Gap == nil:
		p.Gap = &Gap{Cause: settle.Trial}
	}
	return p
}

const readSQL = `
SELECT coalesce(json_agg(to_jsonb(u) || to_jsonb(closing) || to_jsonb(lines) ORDER BY u.n), '[]')
  FROM ROWS FROM (json_to_recordset($1::text::json) AS (lane text, customer text, meter text, tenant text, since timestamptz))
       WITH ORDINALITY u (lane, customer, meter, tenant, since, n),
       LATERAL (` + closing.ProspectSQL + `) closing, LATERAL (` + linesSQL + `) lines`

// firstAnswers is how long Read waits for the first database.
const firstAnswers = 3 * time.Second

// Read returns a Prospect for each usage. Of several databases, each has the edges of its own tenants, and only the first
// has invoice lines. first is nil if db is that one. grace is the provider's InvoiceGrace.
func Read(ctx context.Context, db, first fetch.DB, grace time.Duration, usage ...Used) ([]Prospect, error) {
	own, err := readOne(ctx, db, grace, usage)
	if err != nil || first == nil {
		return own, err
	}
	asking, cancel := context.WithTimeout(ctx, firstAnswers)
	defer cancel()
	// While the first database is down, items must still be settled in the others.
	invoiced, _ := readOne(asking, first, grace, usage)
	for i, c := range invoiced {
		if c.Finalized || !c.Ended.IsZero() || (c.Known || !c.Cut.IsZero()) && !own[i].Known {
			own[i] = c
		}
		own[i].Subscribed = own[i].Subscribed || c.Subscribed
		own[i].Priced = c.Priced
		own[i].ReadAt = c.ReadAt
		own[i].Placed = c.Placed
		own[i].Gap = c.Gap
		own[i].Undecided = c.Undecided
	}
	return own, nil
}

// readOne is Read for one database.
func readOne(ctx context.Context, db fetch.DB, grace time.Duration, usage []Used) ([]Prospect, error) {
	const step = "read when invoices close"
	states, err := periods.LastStates(ctx, db)
	if err != nil {
		return nil, err
	}
	meterIDs := map[string]map[string]string{}
	for lane, state := range states {
		if state.MeterIDs != nil {
			meterIDs[lane] = state.MeterIDs
		}
	}
	ids, _ := json.Marshal(meterIDs) // maps of texts: it can't fail
	text, err := json.Marshal(append([]Used{}, usage...))
	if err != nil {
		return nil, fetch.Wrap(step, err)
	}
	var causes []string
	for cause := range unlined {
		causes = append(causes, string(cause))
	}
	rows, err := fetch.Value[[]stored](ctx, db, step, readSQL, string(text), grace.Seconds(), causes, string(ids))
	var all []Prospect
	for _, row := range rows {
		all = append(all, row.prospect(states[row.Lane].ReadAt()))
	}
	return all, err
}
