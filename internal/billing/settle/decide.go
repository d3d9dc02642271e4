package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Decide returns a verdict and a decision for each debt of an account. Most decisions are empty. Each debt sees what
// was decided about those before it: their carries are on the open line, and their write-offs count towards the limit.
func Decide(a Account, p Policy, now time.Time) (verdicts []Verdict, made []Decision) {
	a = a.clone()
	verdicts = make([]Verdict, len(a.Debts))
	made = make([]Decision, len(a.Debts))
	decided := make([]bool, len(a.Debts))
	begin := func(i int) *settlement {
		s := newSettlement(&a, i, p, now)
		if slices.ContainsFunc(made, func(earlier Decision) bool { return !earlier.Apart && s.debt.Used.Has(earlier.Dated) }) {
			s.obstacles = append(s.obstacles, lineChanging)
		}
		return s
	}
	for i := range a.Debts {
		if decided[i] {
			continue
		}
		var group []*settlement
		if len(a.Open.Others) > 0 {
			group = a.decideShared(i, decided, begin)
		} else {
			group = append(group, begin(i))
			group[0].run()
		}
		for _, s := range group {
			a.Open.For(s.debt).Quote = s.open.Quote
			s.debt.Decisions = append(slices.Clip(s.debt.Decisions), s.made)
			verdicts[s.index] = s.verdict
			made[s.index] = s.made
			decided[s.index] = true
		}
	}
	return verdicts, made
}

// clone returns an account whose debts and open lines may be changed. Its Open isn't nil.
func (a Account) clone() Account {
	a.Debts = slices.Clone(a.Debts)
	var open Opening
	if a.Open != nil {
		open = *a.Open
	}
	open.Others = slices.Clone(open.Others)
	a.Open = &open
	return a
}

// run fills in the decision and the verdict. It changes nothing of the account.
func (s *settlement) run() {
	s.verdict.State, s.verdict.Obstacle = s.decide()
	if s.verdict.State == Unread {
		s.made = Decision{}
	}
}

// decide fills in the decision, and returns what becomes of the rest of the debt.
func (s *settlement) decide() (State, Obstacle) {
	d := s.debt

	// 1. Some obstacles let the policy do nothing at all.
	if d.Findings.BothMayBeMeant { // however long its held usage stays unsent
		return Waiting, bothMayBeMeant
	}
	obstacle := worst(s.causeObstacle(), worst(s.obstacles...))
	if obstacle == belowZero && s.owed.IsNegative() && s.policy.Limit.Valid {
		return s.askForRefund(Obstacle{})
	}
	if obstacle == billedNext {
		s.verdict.Until = d.Findings.BilledNext.Add(DraftLag)
	}
	if obstacle.Effect.halts() {
		return s.conclude(obstacle.Effect.state(), obstacle)
	}

	// 2. Earlier decisions are corrected if their grounds have changed: see reversal.go and amends.go.
	s.followCorrections()
	s.leaveToOtherLine()
	carried, overpaid := s.account.overpaid(d)
	if overpaid.GreaterThan(s.overpaid) {
		if d.Own == nil {
			return Unread, Obstacle{}
		}
		s.makeAmends(carried, overpaid.Sub(s.overpaid))
	}
	if d.Own != nil && s.policy.Carry {
		s.recallCarry()
		s.shrinkCarriedPeak()
	}
	if !s.made.Dated.IsZero() { // a decision can't send usage to two lines
		return s.conclude(Delayed, lineChanging)
	}

	// 3. What is owed now may be a person's to decide, or it may be too early.
	mayBeInItem := d.Cause == Unknown && d.Findings.EventsKnown && s.owed.IsPositive()
	if s.policyShare().IsZero() {
		mayBeOnOtherLine := d.Lined && d.Findings.Held && s.owed.IsPositive()
		if (mayBeInItem || mayBeOnOtherLine) && d.Own == nil { // even without a policy, nobody is called for those
			return Unread, Obstacle{}
		}
		return s.conclude(Asking, outsidePolicy)
	}
	if doubt := s.mayBeSettledOtherwise(); doubt.Effect.halts() {
		return Asking, doubt
	}
	s.verdict.Until = s.uncertainUntil()
	if !s.verdict.Until.IsZero() {
		return Waiting, periodMayBill
	}
	if d.Own == nil {
		return Unread, Obstacle{}
	}
	if d.Due {
		return Waiting, invoiceDue
	}

	// 4. The rest is carried, free, written off, or left open.
	if s.owed.IsNegative() && d.Cause.Rule().Priced { // whatever the cause, the customer gets back what was paid
		obstacle = worst(s.obstacles...)
		s.reopenFree()
	}
	return s.settleOwed(obstacle)
}

// leaveToOtherLine writes off the usage that another price bills in this one's place. That needs no policy.
func (s *settlement) leaveToOtherLine() {
	amount := Common(s.owed, s.debt.Findings.Elsewhere.Sub(s.waived))
	if amount.IsPositive() {
		s.waive(amount)
		s.verdict.Elsewhere = amount
	}
}

// causeObstacle returns the obstacle of the debt's cause, unless the seller has chosen to carry such usage.
func (s *settlement) causeObstacle() Obstacle {
	if s.policy.ChoiceFor(s.debt.Cause) == Carry {
		return Obstacle{}
	}
	if s.debt.Findings.Item != NoItem { // the item says better why there is no line
		return Obstacle{}
	}
	return s.debt.Cause.obstacle()
}

// conclude returns the given state if something is still owed. Otherwise the debt is settled, but for stuck items.
func (s *settlement) conclude(state State, obstacle Obstacle) (State, Obstacle) {
	switch {
	case !s.owed.IsZero():
		return state, obstacle
	case !s.stuck.IsZero():
		return Asking, stuckItems
	default:
		return Settled, obstacle
	}
}

// policyShare returns the undecided usage that the settings let the policy settle. With a limit, that is all. With
// carry_forward alone, it is only usage that came after its invoice, and what was carried from a void one.
func (s *settlement) policyShare() decimal.Decimal {
	switch {
	case s.policy.Limit.Valid, s.policy.Carry && s.debt.Void:
		return s.owed
	case s.policy.Carry:
		return decimal.Max(s.debt.undecidedOf(s.debt.Late, s.balance), decimal.Zero)
	default:
		return decimal.Zero
	}
}

// mayBeSettledOtherwise returns why somebody may already have billed or refunded what is owed, or none.
func (s *settlement) mayBeSettledOtherwise() Obstacle {
	switch {
	case s.debt.Credited:
		return creditNotes
	case s.account.Unbalanced && s.owed.IsPositive():
		// March lacks 700, and April has 700 that weir never sent.
		return invoicedSurplus
	case s.owed.Sign() == -s.unclear.Sign():
		// A person has written off 700 without an intent, and 200 of them are corrected. The customer is owed those
		// only if the 700 were billed by hand.
		return unclearWriteOff
	default:
		return Obstacle{}
	}
}

// uncertainUntil returns when to look again at dropped usage whose price or amount may still change. It returns zero
// for all other debts.
func (s *settlement) uncertainUntil() time.Time {
	d := s.debt
	endedByEvent := d.Cause == Dropped || d.Cause == Unknown && d.Kind != ""
	if !endedByEvent || s.owed.IsNegative() {
		return time.Time{}
	}
	// Events appear in any order. For an hour after a change of price, another may still turn up before it.
	if s.account.EventsRead.Before(d.End.Add(EventLag)) && s.now.Before(d.End.Add(day)) {
		return s.now
	}
	// A peak of 10 was dropped, and the new line has 7 so far. It may yet reach 10 by itself.
	if lastDay := d.Closes.Add(-day); d.Peak && s.now.Before(lastDay) {
		return lastDay
	}
	return time.Time{}
}

// settleOwed carries what fits the open line, records what is free, and says what becomes of the rest.
func (s *settlement) settleOwed(obstacle Obstacle) (State, Obstacle) {
	d := s.debt
	amount := s.carriable()
	obstacle = s.carryObstacle(obstacle, amount)
	if obstacle.Effect.halts() {
		return obstacle.Effect.state(), obstacle
	}
	if s.missesVolumeDiscount() {
		return Asking, volumeDiscountMissed
	}
	if obstacle.Effect == NoEffect {
		if s.staysOnItsLine() {
			s.record(Split{Fits: amount})
		} else {
			obstacle = s.carry(amount)
		}
	}
	if obstacle == carriedTogether {
		return s.conclude(Delayed, obstacle)
	}
	if d.Own.Tiers != nil { // what would have cost nothing is free, even if it can't be carried
		rest := s.policyShare()
		s.record(Bound(rest, d.ownLine(rest, s.balance), nil))
	}
	state := s.settleRest(obstacle)
	if state == Asking && s.owed.IsNegative() {
		return s.askForRefund(obstacle)
	}
	if state == Asking {
		s.verdict.Owes = s.heldWorth()
	}
	return s.conclude(state, obstacle)
}

// missesVolumeDiscount reports whether the debt's own line, with all that is owed, would
// have cost less than the customer is charged for it. Units cost 5 cents up to 1,000, and
// all 3 cents above. 900 were billed and 100 carried, for 5,000 cents together. With 550
// more, the line would have cost 4,650.
func (s *settlement) missesVolumeDiscount() bool {
	d := s.debt
	own := d.Own.Line
	if !own.Volume || !s.owed.IsPositive() {
		return false
	}
	own.Decided = d.settled(s.balance)
	if s.byPerson && own.Adds(s.owed).IsNegative() { // what a person has charged isn't on record
		return true
	}
	charged := s.cost.Add(s.overpaid) // by the policy's carries
	if !d.Lined && !charged.IsPositive() {
		return false
	}
	return own.worth(own.Decided.Add(s.owed)).LessThan(charged)
}

// carriable returns the most that the policy may carry, whatever it costs.
func (s *settlement) carriable() decimal.Decimal {
	d := s.debt
	rebillable := d.Rebillable
	if d.Findings.HiddenFraction { // a line that shows 300 may have billed 300.9
		rebillable = rebillable.Sub(Common(rebillable, one))
	}
	return Common(d.undecidedOf(rebillable, s.balance), s.policyShare())
}

// staysOnItsLine reports whether the usage was too old to send, and its own line is still open. It then needs no bound.
func (s *settlement) staysOnItsLine() bool {
	return s.debt.Cause == Expired && s.debt.Used.End.After(s.open.Start)
}

// carryObstacle returns the worst of a debt's own obstacle, and those of the settings, the open line and the prices.
func (s *settlement) carryObstacle(obstacle Obstacle, amount decimal.Decimal) Obstacle {
	if !s.policy.Carry || amount.IsZero() {
		obstacle = worst(obstacle, nothingToCarry)
	}
	if s.account.CountsEvents && amount.IsNegative() {
		obstacle = worst(obstacle, creditOfEvents)
	}
	obstacle = worst(obstacle, s.duplicateObstacle(amount))
	if obstacle.Effect >= NoCarry { // so the open line doesn't matter
		return obstacle
	}
	open := s.open
	obstacle = worst(obstacle, open.Obstacle)
	if s.staysOnItsLine() || open.Obstacle.Refuses {
		return obstacle
	}
	return worst(obstacle, s.priceObstacle())
}

// duplicateObstacle returns why carrying an amount may repeat what somebody else has done, or none.
func (s *settlement) duplicateObstacle(amount decimal.Decimal) Obstacle {
	if amount.IsPositive() && s.debt.mayBeReportedAgain() {
		return reportedAgain
	}
	if s.awaitsRefund() {
		return refundRequested
	}
	return Obstacle{}
}

// priceObstacle returns why the price of the debt's own line or of the open line is unknown, or none.
func (s *settlement) priceObstacle() Obstacle {
	return worst(s.debt.Own.obstacle(), s.open.Quote.obstacle())
}

// carry carries as much of an amount as the bound allows. It returns why it doesn't carry the rest, or none.
func (s *settlement) carry(amount decimal.Decimal) Obstacle {
	own := s.debt.ownLine(amount, s.balance)
	open := s.debt.reliable(s.open.Quote.Line)
	split := Bound(amount, own, &open)
	room := s.most.Decimal.Sub(s.made.Carried)
	limited := s.most.Valid && split.Fits.Abs().GreaterThan(room.Abs())
	if limited {
		split = Bound(split.Free.Add(room), own, &open)
	}
	if !split.Fits.IsZero() {
		s.noteGrounds(split, own, open)
	}
	s.record(split)

	rest := amount.Sub(split.Free).Sub(split.Fits)
	switch {
	case rest.IsZero():
		return Obstacle{}
	case limited:
		return carriedTogether
	case split.Fits.IsPositive(): // with those units, the open line may have reached a cheaper tier
		return s.carry(rest)
	case own.hasOtherBalance(open):
		return otherBalance(own)
	case s.carryWorth(rest):
		return Obstacle{}
	default:
		return costsMore(own.money(own.Adds(amount)), open.money(open.AddsAtMost(amount.Sub(split.Free))))
	}
}

// noteGrounds notes what a carry that is about to be recorded relies on, so that later rounds can check it.
func (s *settlement) noteGrounds(split Split, own, open Line) {
	if floor := open.floor(split.Fits); floor.IsPositive() {
		carriedBefore := s.debt.policyCarriesIn(s.open.span()).Carried.Add(s.made.Carried)
		s.made.Floor = decimal.Max(s.made.Floor, floor.Sub(carriedBefore))
	}
	cost := open.AddsAtMost(split.Fits)
	s.addCost(cost)
	s.made.Onto = &open
	ownCost := own.Adds(split.Free.Add(split.Fits))
	s.made.OwnCost = s.made.OwnCost.Add(ownCost)
	s.verdict.OwnCost = s.verdict.OwnCost.Add(ownCost)
	s.verdict.NewCost = s.verdict.NewCost.Add(cost)
}

// patience is how long a debt that the limit doesn't cover waits for a subscription to bill again.
const patience = 80 * day

// settleRest deals with what is neither carried nor free. It waits while a line may still take that. Then it writes
// it off, or asks.
func (s *settlement) settleRest(obstacle Obstacle) State {
	d := s.debt
	open := s.open
	if obstacle.Effect == AwaitsTier { // the wait ends with the line for which it began
		lastDay := open.Closes.Add(-day)
		if s.verdict.LastDay.IsZero() || lastDay.Before(s.verdict.LastDay) {
			s.verdict.LastDay = lastDay
		}
	}
	if s.owed.IsZero() {
		return Settled
	}
	if !s.policyShare().Equal(s.owed) {
		return Asking
	}
	if obstacle.Effect == AwaitsTier && s.now.Before(s.verdict.LastDay) {
		// Each look costs requests. With 20 days left, the next one is in 5 days.
		if pause := s.verdict.LastDay.Sub(s.now) / 4; pause > day {
			s.verdict.Until = s.now.Add(pause)
		}
		return Waiting
	}
	switch {
	case !s.policy.Limit.Valid:
		return Asking
	case d.Cause == Dropped && d.inPeriodOf(&open.Place): // a correction or a later level may still come
		return Waiting
	case obstacle.Effect == AwaitsLine && (s.withinLimit() || s.now.Sub(d.Closes) < patience):
		return Waiting
	case d.Cause == Unknown && s.policy.Carry && open.Subscribed: // a permission may be all that is missing
		return Asking
	case !s.mayWriteOff():
		s.verdict.WasHeld = s.owed.IsPositive() && s.lostByHold()
		if s.owed.IsPositive() && s.policy.ChoiceFor(d.Cause) != Ask && !s.verdict.WasHeld {
			s.verdict.OnlyAboveLimit = s.onlyRemainder()
			s.verdict.NoRemainder = !s.verdict.OnlyAboveLimit
		}
		return Asking
	}
	s.waive(s.owed)
	return Settled
}

// mayWriteOff reports whether the policy may write off all that is owed. It never writes off only a part.
func (s *settlement) mayWriteOff() bool {
	if s.owed.IsNegative() {
		// What the customer is owed is never written off. But if March has billed 5 units of April's first seconds,
		// and April hasn't, the customer has paid for them only once.
		return s.owed.Add(s.waived).GreaterThanOrEqual(s.debt.Shifted)
	}
	if s.lostByHold() {
		return false
	}
	switch s.policy.ChoiceFor(s.debt.Cause) {
	case Ask:
		return false
	case Waive:
		return true
	default:
		return s.withinLimit() || s.withinAmount()
	}
}

// withinLimit reports whether the customer owes a remainder, and the period stays within the limit if that is written
// off. With a limit of 150 and 100 waived before, 50 more are within it, and 51 aren't. What the seller has chosen to
// waive doesn't count.
func (s *settlement) withinLimit() bool {
	if !s.owed.IsPositive() || !s.onlyRemainder() {
		return false
	}
	total := s.givenUp().Add(s.owed).Mul(decimal.NewFromInt(max(s.debt.Unit, 1)))
	for i := range s.account.Debts {
		other := &s.account.Debts[i]
		if other == s.debt || !other.inPeriodOf(&s.debt.Place) || s.policy.ChoiceFor(other.Cause) == Waive {
			continue
		}
		b := other.balance()
		afterCorrections := Common(b.waived, b.waived.Add(b.owed))
		total = total.Add(decimal.Max(afterCorrections, decimal.Zero))
	}
	return total.LessThanOrEqual(s.policy.Limit.Decimal)
}
