package outboxtable

import (
	"strings"
	"testing"
)

func TestSettingsAreValidated(t *testing.T) {
	lanes := map[string]bool{"events": false, "stripe": true}
	valid := func() Entry {
		return Entry{Table: "public.t", OrderBy: "id", OrderKey: "k", AfterMove: "delete", Items: map[string]Item{"events": {}}}
	}
	if wrong := (Settings{"a": valid(), "marked": {}}).Validate(lanes); len(wrong) > 0 {
		t.Fatal(wrong)
	}
	for path, spoil := range map[string]func(*Entry){
		"table":                   func(e *Entry) { e.Table = "" },
		"order_by":                func(e *Entry) { e.OrderBy = "" },
		"after_move":              func(e *Entry) { e.AfterMove = "status = 'sent'" },
		"pending":                 func(e *Entry) { e.AfterMove = "SET status = 'sent'" },
		"time_zone":               func(e *Entry) { e.TimeZone = "+02" },
		"items":                   func(e *Entry) { e.Items = nil },
		"items.evnts.lane":        func(e *Entry) { e.Items["evnts"] = Item{} },
		"items.stripe.mode":       func(e *Entry) { e.Items["stripe"] = Item{} },
		"items.events.tenant_key": func(e *Entry) { e.OrderKey = "" },
	} {
		e := valid()
		spoil(&e)
		if wrong := (Settings{"a": e}).Validate(lanes); len(wrong) != 1 || string(wrong[0].Path) != "subscriptions.a."+path {
			t.Errorf("want a problem with %s, got %v", path, wrong)
		}
	}
	if wrong := (Settings{"a": valid(), "b": valid()}).Validate(lanes); len(wrong) != 1 || !strings.Contains(wrong.Error(), "same rows") {
		t.Errorf("two entries for the same rows: %v", wrong)
	}
}
