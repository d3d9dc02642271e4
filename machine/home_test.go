package machine

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// The fence of claims and settles reads the same history as package home.
func TestQuickHistory(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	var quick, full string
	err := f.pool.QueryRow(t.Context(), `SELECT `+expand("current_history", variant{}, nil)+`, `+HistorySQL).Scan(&quick, &full)
	if err != nil || quick != full {
		t.Fatalf("got %q, want %q: %v", quick, full, err)
	}
	parts := strings.Split(full, "/")
	for i := range parts {
		other := strings.Split(full, "/")
		other[i] += "1"
		rows, err := f.pool.Query(t.Context(), `SELECT `+atHome("$1"), strings.Join(other, "/"))
		if got, err := fetch.Collect(fetch.Of("fence", rows, err), pgx.RowTo[bool]); err != nil || got[0] {
			t.Errorf("history %s passes for %q: %v", full, other, err)
		}
	}
}

// Only a history with gaps pays for them.
func TestClaimsWithoutGaps(t *testing.T) {
	for gaps, want := range map[string]bool{"": false, "{}": false, "{[2026-01-01,2026-01-02)}": true} {
		for _, order := range Orders {
			db := &recorder{}
			_, _ = NewStore(db, DefaultPolicy()).At(Home{Gaps: gaps}).Sweep(t.Context(), Claimer{Order: order}, 0, 1)
			if strings.Contains(db.last.sql, "tstzmultirange") != want {
				t.Errorf("%s, gaps %q: want the expression for gaps: %t", order, gaps, want)
			}
		}
	}
}
