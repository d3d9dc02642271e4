package proof

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

func items(values ...int64) (all []Item) {
	for _, value := range values {
		all = append(all, Item{Value: decimal.NewFromInt(value)})
	}
	return all
}

// example returns the hour of the package's comment: 10, and then 120 under a lost identifier.
func example() LostHour {
	inDoubt := &Window{Items: items(120), Raw: true}
	inDoubt.Items[0].Repeated = true
	return LostHour{
		Formula: ledger.Sum, Expected: decimal.NewFromInt(130), Interval: time.Minute,
		InDoubt: []*Window{inDoubt}, Accepted: []*Window{{Items: append(items(10), inDoubt.Items...), Raw: true}},
	}
}

// add has the provider accept another item of a series.
func (h *LostHour) add(series string, value int64, after time.Duration) {
	item := Item{Value: decimal.NewFromInt(value), Accepted: time.Time{}.Add(after)}
	h.Accepted = append(h.Accepted, &Window{Items: []Item{item}, Raw: true, Series: series})
	h.Expected = h.Expected.Add(item.Value)
}

// repair confirms the hour's items, and leaves only the correction.
func (h *LostHour) repair(amount int64) {
	h.History = History{Repaired: true, RepairedSinceLoss: true, Billed: decimal.NewFromInt(amount)}
	h.InDoubt = nil
	h.Accepted = []*Window{{Items: items(amount), Raw: true}}
}

// These are the examples of the package's comment.
func TestWhatRelaysMayBill(t *testing.T) {
	for rule, tt := range map[string]struct {
		change   func(*LostHour)
		found    int64
		obstacle Obstacle
		bills    int64
	}{
		"NotRawUsage":     {func(h *LostHour) { h.InDoubt = nil }, 90, NotRawUsage, 0},
		"SharedSum":       {func(h *LostHour) { h.Shared = true }, 90, SharedSum, 0},
		"HasUncertain":    {func(h *LostHour) { h.Uncertain = true }, 90, HasUncertain, 0},
		"SearchFailed":    {func(h *LostHour) { h.SearchFailed = true }, 90, SearchFailed, 0},
		"WasAcknowledged": {func(h *LostHour) { h.Acknowledged = true }, 90, WasAcknowledged, 0},
		"WasRepaired":     {func(h *LostHour) { h.repair(40) }, 90, WasRepaired, 0},
		"a late refund":   {func(h *LostHour) { h.repair(-40) }, 170, WasRepaired, 0},
		"LacksTooMuch":    {func(h *LostHour) { h.add("", 5000, 0) }, 90, LacksTooMuch, 0},
		"LooksLate":       {func(h *LostHour) { h.add("", 30, time.Hour) }, 130, LooksLate, 0},
		"steady usage":    {func(h *LostHour) { h.add("", 30, time.Second) }, 130, "", 30},
		"OtherCause":      {func(h *LostHour) { h.add("other", 40, time.Second) }, 130, OtherCause, 0},
		"ignored":         {func(*LostHour) {}, 90, "", 40},
		"interrupted": {func(h *LostHour) {
			h.InDoubt = nil
			h.Accepted[0].Interrupted = true
		}, 150, "", -20},
		"repeatedSince": {func(h *LostHour) {
			h.repair(40)
			h.add("other", 7, time.Hour)
			h.Accepted[1].Items[0].Repeated = true
			h.InDoubt = h.Accepted[1:]
		}, 130, "", 7},
		"countedLate": {func(h *LostHour) { h.repair(70) }, 180, "", -50},
	} {
		h := example()
		tt.change(&h)
		h.Found = decimal.NewFromInt(tt.found)
		plan := h.Plan()
		bills := decimal.Sum(decimal.Zero, plan.Surpluses...).Neg().IntPart()
		if plan.Obstacle != tt.obstacle || bills != tt.bills {
			t.Errorf("%s: bills %d (%s), want %d (%s)", rule, bills, plan.Obstacle, tt.bills, tt.obstacle)
		}
	}
}
