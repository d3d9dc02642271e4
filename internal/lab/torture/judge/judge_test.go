package judge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// The judge notices each broken promise, and excuses only what its documentation says.
func TestJudge(t *testing.T) {
	const accepted, pending, held = `"state": "accepted"`, `"state": "pending"`, `"state": "uncertain", "last_error": "timeout"`
	for _, c := range []struct {
		outcome               Outcome
		item                  string // its fields in weir list; "" if it isn't in the database
		bills                 int
		attention, last, lost bool
		want                  string
	}{
		{outcome: Committed, item: accepted, bills: 1},
		{outcome: Committed, item: accepted, bills: 2, want: "billed more than once"},
		{outcome: Committed, item: accepted, want: "accepted, and never billed"},
		{outcome: Committed, item: pending, want: "waiting unseen"},
		{outcome: Committed, item: held, attention: true},
		{outcome: Committed, item: held, want: "waiting unseen"},
		{outcome: Committed, item: held, attention: true, last: true, want: "when all was well"},
		{outcome: Committed, item: `"state": "uncertain"`, attention: true, want: "without a reason"},
		{outcome: Committed, want: "not in the database"},
		{outcome: Committed, lost: true},
		{outcome: Unknown, bills: 1},
		{outcome: RolledBack, bills: 1, want: "though rolled back"},
	} {
		var j Journal
		began := time.Now().Add(-time.Second)
		j.Note(Record{Ref: "a", Mark: "1", Last: c.last}, began, c.outcome)
		if c.lost {
			j.Lose(began)
		}
		w := Witnesses{Ledger: func() map[string]int { return map[string]int{"1": c.bills} }}
		if c.item != "" {
			w.Outbox = []string{"a"}
		}
		w.Weir = func(args ...string) ([]byte, error) {
			if c.item == "" || slices.Contains(args, "--attention") && !c.attention {
				return nil, nil
			}
			return fmt.Appendf(nil, `{"subject_ref": "a", %s}`, c.item), nil
		}
		v, err := j.Judge(w)
		if got := strings.Join(append(v.Broken, v.Open...), "\n"); err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q (%v)", c, got, err)
		}
	}
}
