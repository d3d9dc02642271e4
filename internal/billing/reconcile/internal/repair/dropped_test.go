package repair

import (
	"fmt"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Only items that make up exactly what the provider lacks count as dropped.
func TestLatestThatMake(t *testing.T) {
	for name, tt := range map[string]struct {
		lacks  int64
		oddOne bool // the second item has other dimensions
		want   string
	}{
		"the latest":                   {lacks: 12, want: "[5 7]"},
		"all":                          {lacks: 15, want: "[5 7 3]"},
		"more than all":                {lacks: 16, want: "[]"},
		"no such amount":               {lacks: 6, want: "[]"},
		"an overtaken batch":           {lacks: 8, want: "[5 3]"},
		"the same, with another price": {lacks: 8, oddOne: true, want: "[]"},
	} {
		items := make([]ledger.Entry, 3)
		for i, value := range []int64{5, 7, 3} {
			items[i].Value = decimal.NewFromInt(value)
		}
		if tt.oddOne {
			items[1].Payload = []byte(`{"dimensions": {"model": "large"}}`)
		}
		var got []decimal.Decimal
		for _, e := range latestThatMake(decimal.NewFromInt(tt.lacks), items, ledger.Sum) {
			got = append(got, e.Value)
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}
