package reconcile

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/unverified"
)

var verification = problem.Topic{Check: "verification"}

// The kinds of sums that differ, or aren't compared.
var (
	HoursDiffer   = compare.HoursDiffer
	EventsDropped = compare.Drifts.Declare(problem.Kind{Code: "drift.dropped", Severity: problem.Ticket,
		Title: "Stripe has dropped events after accepting them"})
	SumsUnread = verification.Declare(problem.Kind{Code: "unverified.sums", Severity: problem.Ticket,
		Title: "The provider's sums can't be compared"})
	Streamed = verification.Declare(problem.Kind{Code: "unverified.streamed", Severity: problem.Note,
		Title: "Stripe's stream may have dropped items"})
	ReportsUnread = verification.Declare(problem.Kind{Code: "unverified.reports", Severity: problem.Warning,
		Title: "Stripe's error reports can't be read"})
)

// The problems of verification that falls behind.
var (
	Unmapped = verification.Declare(problem.Kind{Code: "unverified.unmapped", Severity: problem.Ticket,
		Title: "Accepted items can't be confirmed"})
	InvoicesBehind = verification.Declare(problem.Kind{Code: "unverified.invoices_behind", Severity: problem.Ticket,
		Title: "Invoices aren't compared"})
	SumsBehind = verification.Declare(problem.Kind{Code: "unverified.sums_behind", Severity: problem.Ticket,
		Title: "Checking hourly sums has fallen behind"})
	ConfirmationBehind = verification.Declare(problem.Kind{Code: "unverified.confirmation_behind", Severity: problem.Ticket,
		Title: "Invoiced items aren't confirmed"})
	LaneRenamed = problem.Topic{Check: "health"}.Declare(problem.Kind{Code: "unchecked.lane_name", Severity: problem.Ticket,
		Title: "A lane seems to be renamed"})
)

// Findings is what the comparisons of all lanes have left open.
type Findings struct {
	// Differ is how many hours differ from the provider's sums, and Oldest the first two.
	Differ int64        `json:"differ"`
	Oldest []Difference `json:"oldest_differences"`
	Agree  int64        `json:"agree"` // in the last 48 hours
	// DifferSince and DroppedSince are when the first of them was found.
	DifferSince  *time.Time `json:"differ_since,omitempty"`
	DroppedSince *time.Time `json:"dropped_since,omitempty"`
	// Dropped is how many events the provider has reported as failed whose items may still be accepted.
	Dropped int64 `json:"dropped,omitempty"`
	// Unvouched is the usage that Stripe's stream may have dropped, until the sums have told.
	Unvouched []unverified.Usage `json:"unvouched,omitempty"`
	// ReportsRefused has the lanes whose keys may not read Stripe's error reports.
	ReportsRefused []audit.ReportsRefusal `json:"reports_refused,omitempty"`
}

// Difference is what the provider has more in an hour; negative if it has less.
type Difference struct {
	Meter    string          `json:"meter"`
	Customer string          `json:"customer"`
	Surplus  decimal.Decimal `json:"surplus"`
	Refusal  string          `json:"refusal,omitempty"` // why it gives no sum at all
	Closes   time.Time       `json:"closes"`
}

// Cases returns the problems among them. most is where their counts end.
func (f *Findings) Cases(provider string, most int64, now time.Time) (all []problem.Case) {
	if f.Differ > 0 {
		all = append(all, patient(f.differingHours(provider, most), f.DifferSince, now, sumsCatchUp))
	}
	if f.Dropped > 0 {
		p := EventsDropped.New(
			"Stripe's error reports don't say which events. Run `weir reconcile --apply` to find the hours in which Stripe "+
				"lacks usage.",
			"Stripe accepted %s and dropped that usage afterwards, so it isn't billed.",
			units.Agreeing(f.Dropped, "event", "events"))
		all = append(all, patient(p, f.DroppedSince, now, sumsCatchUp))
	}
	if len(f.Unvouched) > 0 {
		all = append(all, Streamed.New(
			"Don't send them again yet. Relays check them against Stripe's sums once their hour is over. "+
				"Items that Stripe lacks then appear in `weir queue`, and you send those again with `weir replace`.",
			"%s They went through Stripe's meter event stream, which accepts any event, just before Stripe's regular API "+
				"refused an event for the same meter or customer.", f.MayBeDropped()))
	}
	for _, r := range f.ReportsRefused {
		severity, effect := problem.Note,
			"So weir sends the lane's items through Stripe's regular API only, and not through the faster meter event stream."
		if r.Needed {
			severity, effect = problem.Warning,
				"So if Stripe drops an event, weir notices that only later, from hourly sums or the invoice."
		}
		all = append(all, ReportsUnread.New(
			"Give the key the permission to read events, or use a secret key. Relays notice that by themselves.",
			"The API key of lane `%s` isn't allowed to read Stripe's error reports. %s", r.Lane, effect).In(r.Lane).As(severity))
	}
	return all
}

func (f *Findings) differingHours(provider string, most int64) problem.Case {
	var examples strings.Builder
	next := "Run `weir reconcile list` to see the customers and hours."
	for i, d := range f.Oldest {
		who := []string{"In one hour, " + provider, "; in another, it"}[i]
		if f.Differ == 1 {
			who = provider
		}
		amount := fmt.Sprintf("%s `%s`", units.Thousands(d.Surplus.Abs().String()), d.Meter)
		switch {
		case d.Refusal != "":
			examples.WriteString(who + " may have dropped " + amount + " (" + d.Refusal + ")")
			next = "`weir reconcile` says what to do."
		case d.Surplus.IsNegative():
			examples.WriteString(who + " lacks " + amount)
		default:
			examples.WriteString(who + " has " + amount + " more than weir sent")
		}
	}
	hours := units.Agreeing(f.Differ, "hour of sent usage differs", "hours of sent usage differ")
	if f.Differ >= most {
		hours = "At least " + hours
	}
	first := f.Oldest[0]
	p := HoursDiffer.New(examples.String()+". "+next, "%s from %s's sums.", hours, provider)
	p.Subject = problem.Subject{Meter: first.Meter, Customer: first.Customer}
	p.Amount = first.Surplus.Abs().String()
	p.By = &first.Closes
	return p
}

// MayBeDropped names the Unvouched usage in a sentence.
func (f *Findings) MayBeDropped() string {
	var items int64
	var amounts []string
	for _, u := range f.Unvouched {
		items += u.Items
		amounts = append(amounts, fmt.Sprintf("%s of %s", units.Thousands(fmt.Sprint(u.Amount)), u.Meter))
	}
	return fmt.Sprintf("Stripe may have dropped %s (%s).", units.Agreeing(items, "item", "items"), strings.Join(amounts, ", "))
}

// Verifying is how a relay gets on with comparing a lane's items with the provider's sums.
type Verifying struct {
	// Required reports that a setting asks for it. Otherwise it is on by default.
	Required bool `json:"required,omitempty"`
	// Error is why the latest round failed, or "". Denied reports that the key or the role lacks a permission.
	Error  string `json:"error,omitempty"`
	Denied bool   `json:"denied,omitempty"`
	// Since is when the first round failed that none has worked after, of any relay.
	Since *time.Time `json:"since,omitempty"`
}

// Verifying returns the state after the latest round.
func (r *Reconciler) Verifying(required bool) *Verifying {
	err := r.Failure()
	v := &Verifying{Required: required, Denied: errors.Is(err, ErrDenied) || pgerr.Missing(err)}
	if err != nil {
		v.Error = strings.ReplaceAll(err.Error(), "\n", "; ") // errors.Join makes lines
		v.Since = r.failingSince.Load()
	}
	return v
}

// Problem returns the case of a lane whose latest round has failed.
func (v *Verifying) Problem(lane, provider string, now time.Time) problem.Case {
	fix := "weir tries again by itself. If this lasts, check the lane's API key and the provider's status page."
	if v.Denied {
		fix = "Grant the permission, or set `reconcile.enabled` to false."
	}
	p := SumsUnread.New(fix, "The items of lane `%s` can't be compared with %s's sums. They are still sent.", lane, provider)
	p.Lane = lane
	p.Cause = v.Error
	if v.Denied && v.Required {
		return p
	}
	return patient(p, v.Since, now, failuresPass)
}

// These say how long a case may last without needing anybody.
const (
	// sumsCatchUp is for differences: the provider's sums follow the events with a delay.
	sumsCatchUp = 24 * time.Hour
	// failuresPass is for rounds that fail.
	failuresPass = time.Hour
)

// patient returns a case as a warning, until it has lasted for some time.
func patient(p problem.Case, since *time.Time, now time.Time, patience time.Duration) problem.Case {
	p.Since = since
	if since == nil || now.Sub(*since) < patience {
		return p.As(problem.Warning)
	}
	return p
}
