package count

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/closing"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Hold is a reason for which usage is held.
type Hold struct {
	*problem.Kind
	Fix string

	offersWriteOff bool // giving the usage up is a further remedy, which Fix doesn't name
}

// holds are the declared ones, by their codes.
var holds = map[string]*Hold{}

// The answers to held usage.
var (
	writeOffHeld = &problem.Answer{Verb: "write off", Command: "usage write-off"}
	sameEvents   = &problem.Answer{Verb: "bill once", Command: "usage settle --why " + TwoWays + " --events same",
		Title:  "These are the same events",
		Effect: "weir drops the duplicates, takes back those that it has already sent, and bills all other usage."}
	differentEvents = &problem.Answer{Verb: "bill both", Command: "usage settle --why " + TwoWays + " --events different",
		Title: "These are different events", Effect: "weir bills the events of both ways, and never asks again for this meter."}
)

// declareHold declares a reason for which usage is held. Its fix must say when to give each of the answers.
func declareHold(code, title, fix string, answers ...*problem.Answer) *Hold {
	kind := ofHolds.Declare(problem.Kind{Code: code, Severity: problem.Ticket, Money: true, Title: title, Answers: answers})
	holds[code] = &Hold{Kind: kind, Fix: fix}
	return holds[code]
}

// waivable is declareHold for usage that a person may also give up.
func waivable(code, title, fix string, answers ...*problem.Answer) *Hold {
	h := declareHold(code, title, fix, append(answers, writeOffHeld)...)
	h.offersWriteOff = true
	return h
}

// HeldFor explains a value of weir.windows.held, in which details may follow the name.
func HeldFor(reason string) Hold {
	name := reason
	if end := strings.IndexAny(reason, ": "); end >= 0 {
		name = reason[:end]
	}
	kind := heldOther.Named(name)
	declared := holds[kind.Code]
	if declared == nil {
		return Hold{Kind: kind, Fix: heldOther.Fix, offersWriteOff: true}
	}
	h := *declared
	h.Fix = strings.ReplaceAll(h.Fix, "`weir usage write-off`", writeOffCommand(reason))
	return h
}

// Name returns the reason without its details.
func (h Hold) Name() string { return strings.TrimPrefix(h.Code, "held.") }

// InLane returns the hold of a tenant whose row names the given lane instead of its meter's. "" changes nothing.
func (h Hold) InLane(lane string) Hold {
	if lane != "" {
		h.Kind = new(*h.Kind)
		h.Title = "The tenant's row in weir.customers names the lane " + lane + ", but the meter uses another lane"
		h.Fix = "Add a row for the tenant to `weir.customers` whose `exporter` is the meter's `lane`. Or, if one of the " +
			"two lanes is a mistake, correct that lane."
	}
	return h
}

// writeOffCommand returns the command that previews the write-off of what is held for a reason.
func writeOffCommand(reason string) string {
	return "`weir usage write-off --held " + sanitize.Argument(reason) + "`"
}

// HeldUsage is a meter's usage that isn't billed until a person fixes the reason.
type HeldUsage struct {
	Meter   string    `json:"meter"`
	Reason  string    `json:"reason"`             // as in weir usage status
	RowLane string    `json:"row_lane,omitempty"` // that the tenants' rows of weir.customers name instead of the meter's
	Windows int64     `json:"windows"`
	Rows    int64     `json:"rows"`
	Amount  string    `json:"amount,omitempty"` // that isn't billed; "" if it isn't known
	Tenants int64     `json:"tenants"`
	Tenant  string    `json:"tenant"` // whose invoice closes first, among the 20 that have waited longest
	Since   time.Time `json:"since"`
	Closes  time.Time `json:"closes"`
	Partial bool      `json:"partial"` // there may be more than was counted

	Shares []HeldShare `json:"shares"`
}

// HeldShare is one tenant's part of it.
type HeldShare struct {
	Tenant string `json:"tenant"`
	Amount string `json:"amount"` // "" if it isn't known
	Rows   int64  `json:"rows"`
	// Decidable reports that a write-off would select some of it.
	Decidable bool `json:"decidable"`
}

// HeldSQL reads the 20 meters and reasons that have waited longest, as HeldUsage in JSON. $1 may lower that
// number, and $2 is as in closing.AtSQL.
const HeldSQL = `
WITH asked (tenant) AS (SELECT '')
SELECT json_agg(h ORDER BY since, meter)
  FROM (SELECT h.*, first.*
          FROM (SELECT meter, held AS reason, row_lane, sum(windows) AS windows, sum(rows) AS rows, count(*) AS tenants,
                       trim_scale(sum(amount))::text AS amount, min(since) AS since,
                       json_agg(json_build_object('tenant', tenant_key, 'amount', trim_scale(amount)::text, 'rows', rows,
                                                  'decidable', decidable, 'since', since) ORDER BY since, tenant_key) AS shares,
                       sum(sum(windows)) OVER () >= ` + unbilled.MostWindowsSQL + ` OR count(*) OVER () > 20 AS partial
                  FROM (` + unbilled.HeldSQL + `) w
                 GROUP BY 1, 2, 3
                 ORDER BY since, meter
                 LIMIT least(20, $1::integer)) h,
               LATERAL (SELECT u.tenant, ` + closing.AtSQL + ` AS closes
                          FROM (SELECT tenant, since, h.meter, NULL::text AS lane, NULL::text AS customer
                                  FROM json_to_recordset(h.shares) AS s (tenant text, since timestamptz)
                                 LIMIT 20) u
                         ORDER BY closes, u.tenant COLLATE "C"
                         LIMIT 1) first) h`

// Parts returns the usage by tenant.
func (h HeldUsage) Parts() (parts []unbilled.Part) {
	why := HeldFor(h.Reason)
	add := func(share unbilled.Share) {
		parts = append(parts, unbilled.Part{Meter: h.Meter, Reason: why.Code, Why: why.Title, Share: share})
	}
	for _, s := range h.Shares {
		add(unbilled.Share{Tenant: s.Tenant, Quantity: unbilled.QuantityOf(s.Amount), Rows: s.Rows})
	}
	if h.Partial {
		add(unbilled.UnknownRest)
	}
	return parts
}

// HeldCases returns a case for each cause of held usage. known are the other open cases. noCustomers is the fix if the
// customers can't be read, and otherwise "".
func HeldCases(held []HeldUsage, known []problem.Case, noCustomers string) (all []problem.Case) {
	for _, group := range byCause(held) {
		all = append(all, heldCase(group, known, noCustomers))
	}
	return all
}

// byCause groups the held usage of all meters by why it is held.
func byCause(all []HeldUsage) (groups [][]HeldUsage) {
	for _, h := range all {
		sameCause := func(g []HeldUsage) bool { return g[0].Reason == h.Reason && g[0].RowLane == h.RowLane }
		if i := slices.IndexFunc(groups, sameCause); i >= 0 {
			groups[i] = append(groups[i], h)
		} else {
			groups = append(groups, []HeldUsage{h})
		}
	}
	return groups
}

// heldCase describes the usage that is held for one cause. Its Subject and Amount are those of the first meter.
func heldCase(held []HeldUsage, known []problem.Case, noCustomers string) problem.Case {
	first := held[0]
	why := HeldFor(first.Reason).InLane(first.RowLane)
	since, closes := first.Since, first.Closes
	var meters []string
	var parts []unbilled.Part
	for _, h := range held {
		meters = append(meters, cmp.Or(h.Meter, "?"))
		parts = append(parts, h.Parts()...)
		since = ledger.Earlier(since, h.Since)
		closes = ledger.Earlier(closes, h.Closes)
	}
	text := fmt.Sprintf("Usage is held on %s, so it isn't billed yet. %s (`%s`).",
		problem.MeterNames(meters), why.Title, first.Reason)
	if slices.ContainsFunc(held, func(h HeldUsage) bool { return h.Tenant != "" }) {
		text += " That is " + unbilled.Add(parts).Whose() + "."
	}
	if slices.ContainsFunc(held, func(h HeldUsage) bool { return h.Partial }) {
		text += " More usage may be held than is shown here."
	}
	fix := strings.ReplaceAll(why.Fix, "--meter METER", "--meter "+sanitize.Argument(first.Meter))
	asked := slices.IndexFunc(known, func(c problem.Case) bool { return c.Is(MeterQuestion) && c.Meter == first.Meter })
	switch {
	case (why.Code == heldUnknownMeter.Code || why.Code == heldMeterQuestion.Code) && asked >= 0:
		fix = known[asked].Fix + "."
	case why.Code == HeldNoCustomer.Code && noCustomers != "":
		fix = "The tenant may well have a customer, but weir can't read your list of customers. To fix that: " + noCustomers + "."
	case why.offersWriteOff:
		fix += " To give the usage up, run " + writeOffCommand(first.Reason) + "."
	}
	c := why.New(fix, "%s", text)
	c.Subject = problem.Subject{Meter: first.Meter, Tenant: first.Tenant}
	c.Amount = first.Amount
	c.Since = &since
	c.By = &closes
	for _, h := range held {
		h.offer(&c)
	}
	return c
}

// offer adds the decisions about a meter's usage to its case: one about its two ways, or else one for each tenant.
func (h HeldUsage) offer(c *problem.Case) {
	if h.Reason == TwoWays {
		c.Offer(problem.Decision{Meter: h.Meter, Amount: h.Amount, Args: problem.Args{"meter": h.Meter}})
		return
	}
	for _, s := range h.Shares {
		if s.Decidable {
			args := problem.Args{"tenant": s.Tenant, "meter": h.Meter, "held": h.Reason}
			c.Offer(problem.Decision{Tenant: s.Tenant, Meter: h.Meter, Amount: s.Amount, Args: args})
		}
	}
}
