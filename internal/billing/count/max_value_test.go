package count

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A large event is in no window until it is billed, even if the rows are read again for an edge that comes late.
func TestLargeEventsStayOutOfDividedWindows(t *testing.T) {
	pgtest.LongCore(t)
	d := newDiary(t)
	d.Exec(t, `UPDATE weir.meters SET max_value = 100`)
	for _, tt := range []struct{ meter, story, billed string }{
		{"sum", "14:10 90, 14:45 5000, 14:50 40, = 130, edge 14:40, = 90|40", "90|5040"},
		{"last", "14:10 2, 14:20 5000, 14:50 9, = 9, edge 14:40, = 2|9", "5000|9"},
		{"max", "14:10 9, 14:45 5000, 14:50 4, = 9, edge 14:40, = 9|4", "9|5000"},
		{"sum", "edge 14:40, 14:10 90, 14:20 -5000, 14:50 40, = 90|40", "-4910|40"},
	} {
		t.Run(tt.story, func(t *testing.T) {
			d.play(t, tt.story, tt.meter, tt.story)
			d.Exec(t, `SELECT weir.settle_waiting('', 'max_value', now(), bill => true)`)
			d.send(t)
			if got := text(t, d.Pool(), diaryLinesSQL, tt.story); got != tt.billed {
				t.Errorf("with the large event the lines are %s, want %s", got, tt.billed)
			}
		})
	}
	audits, err := report.ReadAudit(t.Context(), d.Pool())
	if err != nil || len(audits) == 0 {
		t.Fatal(audits, err)
	}
	for _, a := range audits {
		if a.Drift() || a.Removed() > 0 {
			t.Errorf("the audit has %+v", a)
		}
	}
}

func TestMaxValueIsAQuantityOfAMeterThatReadsValues(t *testing.T) {
	for _, tt := range []struct {
		aggregate, limit string
		valid            bool
	}{
		{"sum", "1000000", true}, {"time_weighted", "0.5", true}, {"count", "", true},
		{"sum", "0", false}, {"sum", "-5", false}, {"sum", "1e6", false}, {"count", "5", false}, {"unique", "5", false},
	} {
		m := DefaultMeter()
		m.Aggregate = tt.aggregate
		m.MaxValue = tt.limit
		if err := ValidateMeters(map[string]Meter{"m": m}); (err == nil) != tt.valid {
			t.Errorf("max_value %q for %s: got %v", tt.limit, tt.aggregate, err)
		}
	}
}
