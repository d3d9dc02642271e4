package settle

import (
	"fmt"
	"time"

	"github.com/shopspring/decimal"
)

// This file has the reasons for which usage isn't carried, apart from its cause: see cause.go for those. Package
// invoice only reports Findings. What they mean is decided here, for the policy and for a person's preview alike.

// Effect is what an obstacle does to the policy. Of several, the one that comes last in this list holds.
type Effect int

// The effects.
const (
	NoEffect       Effect = iota // the policy goes on
	AwaitsTier                   // the open line is too dear now, but may reach a cheaper tier before its last day
	AwaitsLine                   // no open line can take the usage, but a later one may
	NoCarry                      // the usage is free, is written off if the policy allows, or else needs a person
	NeedsPerson                  // the policy decides nothing, however small the amount is
	AwaitsProvider               // nothing is decided and nobody is called, however long the obstacle lasts
	SkipsRound                   // nothing is decided in this round. If that lasts for a day or two, a person is called
)

// halts reports whether the effect also keeps the policy from writing off, and from calling usage free.
func (e Effect) halts() bool { return e >= NeedsPerson }

// Obstacle is a reason not to carry usage. The zero value is none; every other has a Name and a Why.
type Obstacle struct {
	Name   string
	Effect Effect
	Why    string
	// Refuses means that a person can't carry the usage either. Otherwise a person is only warned.
	Refuses bool
	// Quiet means that users aren't shown Why: the obstacle soon passes, or the line's causes say the same.
	Quiet bool
}

// shown returns the text that users see, or "".
func (o Obstacle) shown() string {
	if o.Quiet {
		return ""
	}
	return o.Why
}

// worst returns the first of the obstacles with the strongest effect. It returns none if none has an effect.
func worst(all ...Obstacle) Obstacle {
	var found Obstacle
	for _, o := range all {
		if o.Effect > found.Effect {
			found = o
		}
	}
	return found
}

// Findings are the facts about a debt that may speak against a carry. The zero value has none.
type Findings struct {
	// The comparison of the line has found these.
	Level           bool   // the meter bills its latest value, such as a number of seats
	ProviderForbids string // why the provider's prices allow no carry, or ""
	InPriceUnits    bool   // the line's quantity is divided or rounded
	PriceUnproven   bool   // the meter may have had no price for a part of the time
	Unbillable      bool   // the invoice isn't charged
	RefundUnfounded bool   // a refund is on record, and the line no longer has too much
	BoundUnknown    bool   // a window has usage from both sides of the line's start or end
	LacksTimely     bool   // the line lacks usage that the provider had accepted in time
	MeterGuessed    bool   // an item may have been sent to another meter
	CarryUnaccepted bool   // the invoice is void, and the provider hasn't accepted what was carried from it
	WindowDividing  bool   // a window across a bound is about to be divided
	TrialUnread     bool   // the provider hasn't said yet whether the line is a trial
	MaybeTrial      bool   // it has answered, but doesn't show that
	BelowZero       bool   // corrections exceed the line's usage, and the provider has billed 0
	Unexplained     bool   // a part of the difference has a cause that no policy settles
	Held            bool   // weir has held some of the usage. Reading the debt anew may find that too
	HiddenFraction  bool   // the line may bill a fraction of a unit that it doesn't show

	// Only a relay's round sets these.
	Final         bool // the debt is settled for good. It is in the account for its period's limit, or for amends
	EventsComing  bool // the provider's events of its time are about to be read
	EventsKnown   bool // they are read, and none is missing
	Unsent        bool // some of its items are still to be sent
	BeforeUpgrade bool // its period was invoiced under a release that didn't settle gaps and void lines

	// BothMayBeMeant means that two prices bill some of the usage, and nobody has yet answered whether they should.
	BothMayBeMeant bool

	// These are known once the debt was read anew, together with Debt.Own.
	DatabasesUncompared bool      // there are several databases, and the line was compared with only one
	Restored            bool      // a database was restored or has failed over since the usage
	RivalLine           bool      // another line or gap accounts for some of the same time
	Surplus             bool      // the provider has counted more than weir has sent, since Debt.SurplusSince
	Item                ItemState // of an invoice item that may bill the usage, while its subscription goes on

	// Two prices that aren't meant to bill the same usage are owed it only once.
	Elsewhere  decimal.Decimal // how much of the debt the other price's line bills, or owes
	BilledNext time.Time       // when the other price's period ends that has some of it, if that isn't invoiced yet
}

// ItemState says whether an invoice item waits for an invoice.
type ItemState int

// The states of an invoice item.
const (
	NoItem      ItemState = iota
	ItemPending           // the next invoice should bill it
	ItemOmitted           // a renewal has been invoiced without it
)

// obstacles returns all that a debt's findings say against a carry. THEIR ORDER MATTERS: users see the first of those
// with the strongest effect, and a preview the first that refuses.
func (d *Debt) obstacles() []Obstacle {
	all := append(d.lineObstacles(), d.roundObstacles()...)
	neverCarried := worst(all...).Effect == NoCarry
	found := &d.Findings
	if found.DatabasesUncompared {
		all = append(all, Obstacle{
			Name: "databases_uncompared", Effect: NeedsPerson, Refuses: true,
			Why: "the line can no longer be compared with the total of all databases",
		})
	}
	// 700 were carried on Monday, and Sunday's backup was restored. Usage that is never carried has no such risk.
	if found.Restored && !neverCarried {
		all = append(all, Obstacle{
			Name: "restored", Effect: NeedsPerson,
			Why: "this usage may have been carried already, before a restore or failover lost the record of that: check with " +
				"weir reconcile that the provider has no more than weir sent",
		})
	}
	if !found.BilledNext.IsZero() {
		all = append(all, billedNext)
	}
	// Two subscriptions overlap, and the line of the other has the 700, or lacks them too and goes on.
	if b := d.balance(); b.owed.IsPositive() && found.Elsewhere.GreaterThan(b.waived) {
		all = append(all, Obstacle{
			Name: "owed_elsewhere", Effect: NoEffect, Refuses: true,
			Why: "another price bills " + found.Elsewhere.String() + " of this usage. Relays write that amount off, " +
				"so don't bill it by hand",
		})
	}
	if found.RivalLine && !d.Void {
		all = append(all, Obstacle{
			Name: "rival_line", Effect: NoCarry, Refuses: true,
			Why: "another line bills the same meter in this period",
		})
	}
	if found.Item == ItemOmitted {
		all = append(all, Obstacle{
			Name: "omitted_item", Effect: NeedsPerson, Refuses: true,
			Why: "the usage is in a pending invoice item, which a later invoice has left out: put that item on an invoice, " +
				"or delete it and write the usage off",
		})
	}
	// A pause or a change of price has put the 900 so far into an invoice item. They get their line with the next invoice.
	if found.Item == ItemPending {
		all = append(all, Obstacle{
			Name: "pending_item", Effect: AwaitsProvider, Refuses: true,
			Why: InPendingItem,
		})
	}
	return all
}

// lineObstacles returns those that follow from the comparison of the debt's own line.
func (d *Debt) lineObstacles() (all []Obstacle) {
	found := &d.Findings
	// March lacks 3 seats. Sending 3 in April would replace April's 40.
	if found.Level {
		all = append(all, Obstacle{
			Name: "level", Effect: NoCarry, Refuses: true,
			Why: "the meter bills its latest value, so carrying an old value forward would replace the current one",
		})
	}
	// This doesn't halt the policy, which must first take back an open carry. It then meets creditNotes.
	if d.Credited {
		all = append(all, Obstacle{
			Name: "credited", Effect: NoEffect, Refuses: true,
			Why: "the invoice has credit notes",
		})
	}
	if found.ProviderForbids != "" && !d.Void {
		all = append(all, Obstacle{Name: "provider_forbids", Effect: NoCarry, Refuses: true, Why: found.ProviderForbids})
	}
	// A line shows 3 packs of 1,000, and should show 4. It lacks anything from 1 to 1,999 units.
	if found.InPriceUnits {
		all = append(all, Obstacle{
			Name: "in_price_units", Effect: NoCarry, Refuses: true,
			Why: "the price divides or rounds the usage, so the amount is in the price's units (such as packs), and weir " +
				"can't tell how much usage is missing",
		})
	}
	if found.PriceUnproven && found.Item == NoItem {
		all = append(all, Obstacle{Name: "price_unproven", Effect: NoCarry, Refuses: true, Why: unshownPrice})
	}
	if found.Unbillable {
		all = append(all, Obstacle{
			Name: "unbillable", Effect: NoCarry,
			Why: "the invoice is unbillable, so another system may have billed the usage",
		})
	}
	// A person has refunded a correction of -200, and the application has then restored the 200.
	if found.RefundUnfounded {
		all = append(all, Obstacle{
			Name: "refund_unfounded", Effect: NoCarry,
			Why: "a refund was recorded for this invoice line, but the line has turned out to be right",
		})
	}
	if found.BoundUnknown {
		all = append(all, Obstacle{
			Name: "bound_unknown", Effect: NoCarry,
			Why: "weir learnt too late when this billing period began or ended, so some of the usage may belong to another " +
				"period or to none",
		})
	}
	// The line lacks 5 users from before a change of price, and bills 5 from after it. They may be the same.
	if d.Peak && found.LacksTimely {
		all = append(all, Obstacle{
			Name: "peak_may_be_billed", Effect: NoCarry, Refuses: true,
			Why: "a peak or a number of unique keys is billed once a period, and the invoice may already include this one. " +
				"If the customer owes more, bill that by hand. Then write the difference off",
		})
	}
	if found.MeterGuessed {
		all = append(all, Obstacle{
			Name: "meter_guessed", Effect: NeedsPerson,
			Why: "weir has no record of the meter that some of this usage was sent to: " +
				"if its feature was ever mapped to another meter, check that no invoice has billed it there",
		})
	}
	if found.CarryUnaccepted {
		all = append(all, Obstacle{
			Name: "carry_unaccepted", Effect: SkipsRound,
			Why: "the provider hasn't accepted the item that carried this usage forward, so taking the usage back now may " +
				"bill too little",
		})
	}
	if found.WindowDividing {
		all = append(all, Obstacle{
			Name: "window_dividing", Effect: SkipsRound, Quiet: true,
			Why: "weir is about to split some usage at a billing period's boundary, which may change the difference",
		})
	}
	if found.TrialUnread && !d.Void {
		all = append(all, Obstacle{
			Name: "trial_unread", Effect: SkipsRound, Quiet: true,
			Why: "the line may yet turn out to be a trial",
		})
	}
	// January and March were trials, and February has billed 0. It may have been paid, or the trial was extended.
	if found.MaybeTrial {
		all = append(all, Obstacle{
			Name: "maybe_trial", Effect: NoCarry,
			Why: "the invoice line charged nothing, and because of a later trial, weir can't tell whether this period was a " +
				"free trial too",
		})
	}
	// A line has 1,000 of usage and a correction of -3,000. It bills 0, so the customer is still owed 2,000.
	if found.BelowZero {
		all = append(all, belowZero)
	}
	if found.Unexplained {
		all = append(all, Obstacle{
			Name: "unexplained", Effect: NeedsPerson, Quiet: true,
			Why: "some of the difference has another cause than late usage",
		})
	}
	return all
}

// roundObstacles returns those that follow from how far the relays have come.
func (d *Debt) roundObstacles() (all []Obstacle) {
	found := &d.Findings
	if found.Final {
		all = append(all, Obstacle{
			Name: "final", Effect: AwaitsProvider, Quiet: true,
			Why: "it is settled for good",
		})
	}
	if found.EventsComing && d.Cause == Unknown {
		all = append(all, Obstacle{
			Name: "events_coming", Effect: AwaitsProvider,
			Why: "weir hasn't yet read how the subscription changed at the time of the usage",
		})
	}
	if found.BothMayBeMeant {
		all = append(all, bothMayBeMeant)
	}
	if found.Unsent {
		all = append(all, Obstacle{
			Name: "unsent", Effect: SkipsRound, Quiet: true,
			Why: "some of the line's usage is still to be sent",
		})
	}
	if found.BeforeUpgrade {
		all = append(all, Obstacle{
			Name: "before_upgrade", Effect: NoCarry,
			Why: "the period was invoiced before weir was upgraded, so somebody may already have billed or refunded the " +
				"difference by hand",
		})
	}
	return all
}

// The obstacles of the open line. History.Opening finds them.
var (
	noSubscription = Obstacle{
		Name: "no_open_line", Effect: NoCarry, Refuses: true,
		Why: "the customer has no subscription that would bill the usage in its current period",
	}
	billsNothingNow = Obstacle{
		Name: "bills_nothing_now", Effect: AwaitsLine, Refuses: true,
		Why: "the subscription is paused or in a trial, so it would bill nothing now",
	}
	nearRenewal = Obstacle{
		Name: "near_renewal", Effect: SkipsRound, Refuses: true,
		Why: "the customer's billing period begins or ends within minutes: try again later",
	}
	mayNotBeCollected = Obstacle{
		Name: "uncollected", Effect: AwaitsLine,
		Why: "the subscription is unpaid or its collection is paused, so its next invoice may never be collected",
	}
	severalOpenLines = Obstacle{
		Name: "several_open_lines", Effect: AwaitsLine,
		Why: "several subscription items bill this meter now, and each may bill the usage",
	}
)

// The obstacles that turn up while a debt is decided: see decide.go.
var (
	lineChanging = Obstacle{
		Name: "line_changing", Effect: SkipsRound, Quiet: true,
		Why: "this round has sent a correction to a finalized line, which must be compared again",
	}
	billedNext = Obstacle{
		Name: "billed_next", Effect: AwaitsProvider, Refuses: true,
		Why: "the next invoice of another subscription has this usage, so don't bill it by hand",
	}
	// An add-on's first minutes were sent before weir could know of it. They are owed twice if it is meant.
	bothMayBeMeant = Obstacle{
		Name: "both_may_be_meant", Effect: AwaitsProvider, Refuses: true,
		Why: "two prices bill this usage, and weir status asks whether that is intended: refund nothing until you have answered",
	}
	carriedTogether = Obstacle{
		Name: "carried_together", Effect: SkipsRound, Quiet: true,
		Why: "this round has carried what another price's line lacks too",
	}
	outsidePolicy = Obstacle{
		Name: "outside_policy", Effect: NeedsPerson, Quiet: true,
		Why: "the meter's settings don't let relays carry or write off this difference, so you have to decide",
	}
	stuckItems = Obstacle{
		Name: "stuck_items", Effect: NeedsPerson, Quiet: true,
		Why: "some of the line's items are in the dead-letter queue: resolve them first, as weir queue shows",
	}
	creditNotes = Obstacle{
		Name: "credit_notes", Effect: NeedsPerson,
		Why: "the invoice has credit notes, which may have settled the difference",
	}
	invoicedSurplus = Obstacle{
		Name: "invoiced_surplus", Effect: NeedsPerson,
		Why: "another invoice line bills more than weir sent, so it may include this usage: if it does, " +
			"write this difference off first",
	}
	reportedAgain = Obstacle{
		Name: "reported_again", Effect: NoCarry,
		Why: "the provider has since counted usage that weir didn't send: " +
			"if the application has reported this usage again, write it off as billed by hand",
	}
	refundRequested = Obstacle{
		Name: "refund_requested", Effect: NoCarry,
		Why: "relays have asked for a refund, which somebody may have paid by now, so they won't also credit the amount " +
			"on an invoice",
	}
	belowZero       = Obstacle{Name: "below_zero", Effect: NeedsPerson, Why: RefundDue}
	unclearWriteOff = Obstacle{
		Name: "unclear_write_off", Effect: NeedsPerson,
		Why: "the difference corrects usage that somebody wrote off, and may have billed by hand",
	}
	periodMayBill = Obstacle{
		Name: "period_may_bill", Effect: AwaitsProvider,
		Why: "the invoice of the usage's own period may still bill it",
	}
	invoiceDue = Obstacle{
		Name: "invoice_due", Effect: AwaitsProvider,
		Why: "the usage's billing period isn't invoiced yet",
	}
	nothingToCarry = Obstacle{
		Name: "nothing_to_carry", Effect: NoCarry, Quiet: true,
		Why: "carry_forward isn't set, or another line can bill none of the usage",
	}
	creditOfEvents = Obstacle{
		Name: "credit_of_events", Effect: NoCarry,
		Why: "the meter counts events, so a negative amount can't lower the bill",
	}
	volumeDiscountMissed = Obstacle{
		Name: "volume_discount_missed", Effect: NeedsPerson,
		Why: "the missing usage would have earned a volume discount on the whole invoice line, so the customer is owed a refund",
	}
)

// InPendingItem is the Why of usage that waits in an invoice item.
const InPendingItem = "it is in an invoice item, which waits for the next invoice"

// RefundDue begins the Why of a credit that no line can take.
const RefundDue = "a refund is due"

// refundDue returns the obstacle of a credit that another obstacle keeps from being carried.
func refundDue(because Obstacle) Obstacle {
	o := Obstacle{Name: "refund_due", Effect: NeedsPerson, Why: RefundDue}
	if because.shown() != "" {
		o.Why += ": " + because.shown()
	}
	return o
}

// obstacle returns why a quote has no price, or none. A permission can be granted, so nothing is written off for the
// lack of one.
func (q *Quote) obstacle() Obstacle {
	switch {
	case q.Unknown == "":
		return Obstacle{}
	case q.Denied:
		return Obstacle{Name: "price_denied", Effect: NeedsPerson, Why: q.Unknown}
	default:
		return Obstacle{Name: "price_unknown", Effect: NoCarry, Why: q.Unknown}
	}
}

// otherBalance is the obstacle of usage that the customer might not have paid for: see Line.Balance.
func otherBalance(own Line) Obstacle {
	return Obstacle{
		Name: "other_balance", Effect: AwaitsTier,
		Why: "in its own billing period, the usage might have been covered by " + own.Balance,
	}
}

// costsMore is the obstacle of usage that exceeds the bound on a carry.
func costsMore(then, now Money) Obstacle {
	return Obstacle{
		Name: "costs_more", Effect: AwaitsTier,
		Why: fmt.Sprintf("the usage would have cost %s in its own period, and may cost %s now", then, now),
	}
}

// The obstacles that only a person's preview shows.
var (
	notRebillable = Obstacle{
		Name: "not_rebillable", Effect: NoCarry, Refuses: true,
		Why: "only usage that the provider accepted and left off the invoice can be carried, and this difference has another cause",
	}
	mayCostMore = Obstacle{
		Name: "may_cost_more", Effect: AwaitsTier,
		Why: "the usage may cost more now than in its own period",
	}
)

// MaxEvents is how many events one decision may carry for a meter that counts them. Each is an item.
const MaxEvents = 100_000

// Unsendable says why the items of a carry can't be made. That only shows once the amount is decided. The zero value
// means that they can.
type Unsendable struct {
	EventCount   bool // the meter counts events, and the amount is no whole number from 1 to MaxEvents
	ItemsRemoved bool // retention has removed the item that they would be copies of
	Unreadable   bool // the lane wouldn't read the customer or the amount from them
	Remapped     bool // it would send them to OtherMeter
	Held         bool // their tenant is on hold in the database HeldIn

	OtherMeter, HeldIn string
}

// Obstacle returns the obstacle that stops both the policy and a person, or none.
func (u Unsendable) Obstacle() Obstacle {
	switch {
	case u.EventCount:
		return Obstacle{
			Name: "event_count", Effect: NeedsPerson, Refuses: true,
			Why: fmt.Sprintf("the meter counts events, and only 1 to %d of them can be carried forward", MaxEvents),
		}
	case u.ItemsRemoved:
		return Obstacle{
			Name: "items_removed", Effect: NeedsPerson, Refuses: true,
			Why: "retention has removed the line's items, which weir would have to copy",
		}
	case u.Unreadable:
		return Obstacle{
			Name: "item_unreadable", Effect: NeedsPerson, Refuses: true,
			Why: "the lane couldn't send an item with this amount",
		}
	case u.Remapped:
		return Obstacle{
			Name: "other_meter", Effect: NeedsPerson, Refuses: true,
			Why: "the usage's feature is mapped to the meter " + u.OtherMeter + ", which would bill it instead",
		}
	case u.Held:
		return Obstacle{
			Name: "tenant_held", Effect: AwaitsProvider, Refuses: true,
			Why: "the tenant is on hold in database " + u.HeldIn + ": end the hold with weir release",
		}
	}
	return Obstacle{}
}
