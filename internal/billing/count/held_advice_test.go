package count

import (
	"slices"
	"strings"
	"testing"
)

func TestEveryHoldHasWords(t *testing.T) {
	const codes = `unknown_meter invalid no_meter no_customer max_series late_edge mixed_dimensions too_many_digits
		tenant_key_invalid item_locked item_refused window_locked item_exists tenant_shared tenant_moved
		tenant_unchecked same_name name_unchecked two_ways`
	for code := range strings.FieldsSeq(codes) {
		if HeldFor(code+": details").Title == heldOther.Title {
			t.Errorf("no hold is declared for %s", code)
		}
	}
}

// Without a flag, weir usage write-off refuses to run.
func TestAdvisedWriteOffSelectsItsUsage(t *testing.T) {
	for _, h := range holds {
		if h == heldOther {
			continue
		}
		for _, advice := range []string{HeldFor(h.Name()).Fix, heldCase([]HeldUsage{{Reason: h.Name()}}, nil, "").Fix} {
			if strings.Count(advice, "usage write-off") != strings.Count(advice, "usage write-off --held "+h.Name()+"`") {
				t.Errorf("%s: %s", h.Code, advice)
			}
		}
	}
}

// A button does only what the advice names, and an advised write-off has its button.
func TestWriteOffIsOfferedWhereItIsAdvised(t *testing.T) {
	for _, h := range holds {
		advised := strings.Contains(heldCase([]HeldUsage{{Reason: h.Name()}}, nil, "").Fix, "`weir "+writeOffHeld.Command)
		if offered := slices.Contains(h.Answers, writeOffHeld); offered != advised {
			t.Errorf("%s: the write-off is advised: %v, and offered: %v", h.Code, advised, offered)
		}
	}
}
