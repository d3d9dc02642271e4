package settle

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

// Two dropped keys were included in their price. One returns on the period's next line, which bills three.
func TestCorrectionOfFreeUsageIsNoRefund(t *testing.T) {
	two := decimal.NewFromInt(2)
	three := decimal.NewFromInt(3)
	price := Quote{Tiers: []Tier{{UpTo: two}, {Unit: three}}}
	debt := Debt{
		Cause: Dropped, Beside: three, Amount: one, Rebillable: one, Own: &price,
		Decisions: []Decision{{WrittenOff: two, Free: two, Intent: Waived}},
	}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{debt}, Open: &Opening{Quote: price}}, policy, time.Now())
	if verdicts[0].State != Settled || !made[0].Carried.IsZero() || !made[0].Free.Equal(one.Neg()) {
		t.Errorf("got %+v and %+v, want one free unit less", verdicts[0], made[0])
	}
}

// A dropped peak at 2 cents was carried at 1 cent. The period's own peak then rose by 34, which are billed twice.
func TestCorrectionOfACarryIsCreditedAtItsRate(t *testing.T) {
	at := func(cents int64) Quote {
		return Quote{Tiers: []Tier{{Unit: decimal.NewFromInt(cents)}}}
	}
	carried := decimal.NewFromInt(396)
	owed := decimal.NewFromInt(362)
	now := time.Now()
	debt := Debt{
		Cause: Dropped, Amount: owed, Rebillable: owed, Own: new(at(2)),
		Decisions: []Decision{{At: now.Add(-day), Carried: carried, Cost: decimal.NewNullDecimal(carried), Intent: Waived}},
	}
	open := &Opening{Start: now, Closes: now.Add(day / 2), Quote: at(1)}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{debt}, Open: open}, policy, now)
	if verdicts[0].State != Settled || !made[0].Carried.Equal(owed.Sub(carried)) {
		t.Errorf("got %+v and %+v, want a credit of 34", verdicts[0], made[0])
	}
}

// A dropped peak of 396 was carried on its period's last day. The peak then rose by 34, too late for the invoice.
// So the invoice is right, and neither difference may reach the next line or a person.
func TestCarriedPeakShrinksOnItsOwnLine(t *testing.T) {
	price := Quote{Tiers: []Tier{{Unit: one}}}
	carried := decimal.NewFromInt(396)
	gain := decimal.NewFromInt(34)
	now := time.Now()
	period := Place{Cause: Dropped, Period: now.Add(-30 * day), Closes: now.Add(-time.Hour)}
	carry := Decision{At: now.Add(-day), Carried: carried, Cost: decimal.NewNullDecimal(carried), Intent: Waived}
	gap := Debt{Place: period, Peak: true, Amount: carried.Sub(gain), Own: &price, Decisions: []Decision{carry}}
	gap.Rebillable = gap.Amount
	line := Debt{Lined: true, Amount: gain, Rebillable: gain, Own: &price,
		Cause: Late,
		Used:  Span{Start: now.Add(-10 * day), End: period.Closes}}
	ended := &Opening{Obstacle: noSubscription}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{gap, line}, Open: ended}, policy, now)
	if verdicts[0].State != Settled || !made[0].Carried.Equal(gain.Neg()) || !made[0].Dated.Equal(carry.At) {
		t.Errorf("got %+v and %+v, want -34 at the time of the carry", verdicts[0], made[0])
	}
	if verdicts[1].State != Delayed || !made[1].Empty() {
		t.Errorf("got %+v and %+v, want the line to wait for its next comparison", verdicts[1], made[1])
	}
}

// Between a renewal and its invoice, the usage after a change of price still shares its period with that before it.
func TestPeriodIsKnownBeforeItsInvoice(t *testing.T) {
	began := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	renewed := began.Add(31 * day)
	now := renewed.Add(time.Minute)
	old := Term{
		Meter: "seats", Price: "old", Next: "new", Kind: PricedTerm, Start: began, End: began.Add(9 * day), PeriodEnd: renewed,
	}
	h := History{Meter: "seats", Known: Span{Start: began, End: now}, Subscriptions: []Subscription{{
		Started: began, Renewed: renewed, Terms: []Term{old}, Periods: []Item{{Start: renewed, End: renewed.Add(30 * day)}},
	}}}
	before := h.Place(Usage{At: began.Add(day)}, now)
	after := h.Place(Usage{At: began.Add(20 * day)}, now)
	if !before.inPeriodOf(&after) || !after.Due {
		t.Errorf("got %+v and %+v, want one period whose invoice is due", before, after)
	}
}

// A credit of 82 is dropped with 8 units. It is given back, so it mustn't also make room among the included units.
func TestDroppedCreditIsNoUsageOfItsPeriod(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	change := start.Add(day)
	s := Survey{Now: change, Subscriptions: []Subscription{{Terms: []Term{{End: change}}}}}
	dropped := Place{Cause: Dropped, Period: start, Closes: change.Add(day)}
	s.Add(Usage{At: start, Amount: decimal.NewFromInt(8)}, dropped)
	s.Add(Usage{At: start, Amount: decimal.NewFromInt(-82), From: "an invoice"}, dropped)
	next := s.Add(Usage{At: change, Amount: decimal.NewFromInt(173)}, dropped)
	s.Balance(nil)
	if next.Beside.IntPart() != 8 || next.Owed().IntPart() != 173 {
		t.Errorf("%s are owed on top of %s, want 173 on top of 8", next.Owed(), next.Beside)
	}
}

// No invoice bills a period with a flexible change. 90 seats were sent before the change, and another level for that
// time after it. The new price has the gain over 90.
func TestLevelThatMissedAChangeCountsOnce(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	change := start.Add(day)
	for _, tt := range []struct{ late, gain, reached, owed int64 }{
		{161, 71, 0, 161}, {80, 30, 0, 120}, {80, 0, 0, 80}, {80, 0, 70, 80}, {80, 0, 85, 85},
	} {
		s := Survey{Now: change, Level: true, Subscriptions: []Subscription{{Terms: []Term{{End: change}}}}}
		p := Place{Cause: Uninvoiced, Period: start, Closes: change.Add(day), flexible: true}
		s.Add(Usage{At: start, Amount: decimal.NewFromInt(90)}, p)
		old := s.Add(Usage{At: start.Add(time.Hour), Amount: decimal.NewFromInt(tt.late), PassedOn: true}, p)
		next := s.Add(Usage{At: change, Amount: decimal.NewFromInt(tt.gain)}, p)
		old.End = change
		s.Balance([]Count{{Windows: []time.Time{p.Closes}, Change: change, Reached: decimal.NewFromInt(tt.reached)}})
		if got := old.Owed().Add(next.Owed()); got.IntPart() != tt.owed {
			t.Errorf("%+v: the period owes %s", tt, got)
		}
	}
}

// A line has billed 95 of 100 included units. Of 10 late ones, 5 were carried. A correction of 7 was credited to a line
// that has then ended within its included units. The customer is still owed all 5.
func TestFailedCreditOfPartlyFreeUsageIsGivenAgain(t *testing.T) {
	n := decimal.NewFromInt
	at := func(quantity int64) Quote {
		return Quote{Tiers: []Tier{{UpTo: n(100)}, {Unit: one}}, Quantity: n(quantity)}
	}
	now := time.Now()
	made := func(days time.Duration, carried, free int64) Decision {
		return Decision{
			At: now.Add(-days * day), Carried: n(carried), WrittenOff: n(free), Free: n(free), Intent: Waived,
			Cost: decimal.NewNullDecimal(n(carried)),
		}
	}
	source := Debt{Lined: true, Amount: n(3), Rebillable: n(3), Own: new(at(95)),
		Cause:     Late,
		Decisions: []Decision{made(40, 5, 5), made(10, -5, -2)}}
	source.Decisions[1].Floor = n(105)
	source.Decisions[1].Onto = new(at(105).Line)
	line := Debt{Lined: true, Invoiced: n(20), CarriedIn: n(-5), Used: Span{Start: now.Add(-30 * day), End: now}}
	open := &Opening{Start: now, Closes: now.Add(30 * day), Quote: at(200)}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, got := Decide(Account{Debts: []Debt{source, line}, Open: open}, policy, now)
	if verdicts[0].State != Settled || !got[0].Carried.Equal(n(-5)) {
		t.Errorf("got %+v and %+v, want a credit of 5", verdicts[0], got[0])
	}
}

// A carry has relied on the second tier, and its line has ended lower. The customer gets what that has cost, once.
func TestAmendsAreWorthWhatWasOverpaid(t *testing.T) {
	n := decimal.NewFromInt
	for name, tt := range map[string]struct{ first, debt, invoiced, credit int64 }{
		"usage at three times its price":     {first: 3, debt: 500, invoiced: 800, credit: -1000},
		"a credit that was partly worthless": {first: 0, debt: -500, invoiced: 900, credit: -100},
	} {
		quote := Quote{Tiers: []Tier{{UpTo: n(1000), Unit: n(tt.first)}, {Unit: one}}, Quantity: n(3000)}
		a := Account{Debts: []Debt{{Lined: true, Amount: n(tt.debt), Rebillable: n(tt.debt), Own: &quote}}}
		a.Debts[0].Cause = Late
		decide := func(now time.Time) Decision {
			a.Open = &Opening{Start: now, Closes: now.Add(day), Quote: quote}
			_, made := Decide(a, Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}, now)
			a.Debts[0].Decisions = append(a.Debts[0].Decisions, made[0])
			return made[0]
		}
		now := time.Now()
		landed := Gap{CarriedIn: decide(now).Carried, Used: Span{Start: now, End: now.Add(day)}}
		a.Debts = append(a.Debts, Debt{Lined: true, Invoiced: n(tt.invoiced), Gap: landed})
		amends := decide(now.Add(day))
		if again := decide(now.Add(2 * day)); !amends.Carried.Equal(n(tt.credit)) || !again.Empty() {
			t.Errorf("%s: got %+v, and then %+v", name, amends, again)
		}
	}
}

// An account that doesn't balance carries nothing, but still gives credits, and takes a carry back.
func TestUnbalancedAccountTakesACarryBack(t *testing.T) {
	price := Quote{Tiers: []Tier{{Unit: one}}}
	now := time.Now()
	late := Debt{Lined: true, Amount: one, Rebillable: one, Own: &price,
		Cause: Late}
	credited := late
	credited.Credited = true
	credited.Decisions = []Decision{{At: now, Carried: one, Cost: decimal.NewNullDecimal(one), Intent: Waived}}
	credit := late
	credit.Amount = one.Neg()
	credit.Rebillable = one.Neg()
	open := &Opening{Start: now, Closes: now.Add(day), Quote: price}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{late, credited, credit}, Open: open, Unbalanced: true}, policy, now)
	if verdicts[0].State != Asking || !made[0].Empty() || made[1].Carried.IntPart() != -1 || made[2].Carried.IntPart() != -1 {
		t.Errorf("got %+v and %+v", verdicts, made)
	}
}

// A key has missed its line, and was dropped with the next price. The third price's line has it, and one of its own.
func TestKeyThatIsSentAgainIsOwedOnce(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	change := start.Add(day)
	end := change.Add(day)
	s := Survey{Now: end.Add(day),
		Lines:         []Invoiced{{Start: change, End: end, Period: start}},
		Subscriptions: []Subscription{{Renewed: end, Periods: []Item{{Start: end}}}}}
	gap := s.Add(Usage{At: start, Amount: one}, Place{Cause: Unprorated, Period: start, Closes: end})
	count := func(at time.Time, n int64) Count {
		return Count{Windows: []time.Time{at}, Amount: decimal.NewFromInt(n)}
	}
	s.Balance([]Count{count(start, 1), count(start, -1), count(change, 2), count(change, -1)})
	if !gap.Owed().IsZero() {
		t.Errorf("the dropped price owes %s", gap.Owed())
	}
}

// Two windows have each sent the same six keys in part, and last to a dropped price. The lines have all six.
func TestSurplusOfOneGapCoversAnother(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	change := start.Add(day)
	s := Survey{Now: change, Subscriptions: []Subscription{{Renewed: start, Terms: []Term{{End: change}}}}}
	n := decimal.NewFromInt
	dropped := Place{Cause: Unprorated, Period: start, Closes: change.Add(day)}
	first := s.Add(Usage{At: start, Amount: n(3)}, dropped)
	second := s.Add(Usage{At: change, Amount: n(1)}, dropped)
	both := []time.Time{start, change}
	s.Balance([]Count{{Windows: both[:1], Amount: n(6)}, {Windows: both[1:], Amount: n(4)}, {Windows: both, Amount: n(-6)}})
	if first == second || !first.Owed().IsZero() || !second.Owed().IsZero() {
		t.Errorf("the dropped prices owe %s and %s", first.Owed(), second.Owed())
	}
}

// Units cost 5 cents up to 1,000, and all 3 cents above. More usage arrives after a decision.
// A person is asked if the customer is by then charged more than the whole would have cost.
func TestVolumeDiscountCountsEarlierCarries(t *testing.T) {
	n := decimal.NewFromInt
	price := Price{Volume: true, Tiers: []Tier{{UpTo: n(1000), Unit: n(5)}, {Unit: n(3)}}}
	carry := func(units, cents int64) Decision {
		return Decision{Carried: n(units), Cost: decimal.NewNullDecimal(n(cents)), Intent: Waived}
	}
	for name, tt := range map[string]struct {
		billed, more int64
		earlier      Decision
		asks         bool
	}{
		"nothing decided":     {billed: 900, more: 200, asks: true},
		"carried":             {billed: 900, earlier: carry(100, 500), more: 550, asks: true},
		"2 cents too much":    {billed: 900, earlier: carry(100, 500), more: 666, asks: true},
		"1 cent too little":   {billed: 900, earlier: carry(100, 500), more: 667},
		"carried for less":    {billed: 900, earlier: carry(100, 150), more: 550},
		"within the tier":     {billed: 900, earlier: carry(50, 250), more: 50},
		"credited":            {billed: 900, earlier: carry(-100, -500), more: 50},
		"waived":              {billed: 900, earlier: Decision{WrittenOff: n(100), Intent: Waived}, more: 550},
		"carried by a person": {billed: 900, earlier: Decision{Carried: n(100), Manual: true}, more: 550, asks: true},
		"dropped":             {more: 1100},
		"dropped and carried": {earlier: carry(900, 4500), more: 200, asks: true},
	} {
		amount := n(tt.more).Add(tt.earlier.Carried).Add(tt.earlier.WrittenOff)
		debt := Debt{Lined: tt.billed > 0, Amount: amount, Rebillable: amount, Decisions: []Decision{tt.earlier},
			Own:   &Quote{Price: price, Quantity: n(tt.billed)},
			Cause: Dropped}
		if debt.Lined {
			debt.Cause = Late
		}
		account := Account{Debts: []Debt{debt}, Open: &Opening{Obstacle: noSubscription}}
		policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(n(10_000)), Choices: map[Cause]Choice{Dropped: Waive}}
		verdicts, made := Decide(account, policy, time.Now())
		got := verdicts[0]
		asks := got.State == Asking && got.Obstacle == volumeDiscountMissed && made[0].Empty()
		if asks != tt.asks || !asks && got.State != Settled {
			t.Errorf("%s: got %+v and %+v", name, got, made[0])
		}
	}
}
