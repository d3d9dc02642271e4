package unbilled

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

func part(meter, reason, tenant, amount string) Part {
	return Part{Meter: meter, Reason: reason, Tenant: tenant, Quantity: QuantityOf(amount), Rows: 1}
}

func TestLinesAddUpToTheirTotal(t *testing.T) {
	usage := Add([]Part{
		part("units", "tables.reset", "a", "29"),
		part("units", "held.no_customer", "a", "0.5"),
		part("units", "tables.reset", "b", "36"),
		part("units", "tables.reset", "c", "30"),
		part("units", "tables.reset", "a", "11"),
	})
	var got []string
	for _, l := range usage.Lines(1) {
		got = append(got, fmt.Sprintf("%s %s %v %d", l.Reason, l.Label, l.Quantity, l.Rows))
	}
	want := []string{"held.no_customer a 0.5 1", "tables.reset (total) 106 4", "tables.reset a 40 2", "tables.reset (2 more) 66 2"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if totals := usage.Totals(); len(totals) != 1 || totals[0].Quantity.Net() != "106.5" {
		t.Errorf("the totals are %v", totals)
	}
}

func TestNothingAddsUpToAFalseZero(t *testing.T) {
	for _, c := range []struct{ first, second, text, json string }{
		{"", "NaN", "unknown", `{"amount":null,"refund":null,"unknown":true}`},
		{"0", "", "unknown", `{"amount":null,"refund":null,"unknown":true}`},
		{"1200", "", "at least 1,200", `{"amount":"1200","refund":"0","unknown":true}`},
		{"50", "-50", "50 and a refund of 50", `{"amount":"50","refund":"50","unknown":false}`},
	} {
		sum := Add([]Part{part("m", "r", "a", c.first), part("m", "r", "b", c.second)})[0].Quantity
		encoded, err := json.Marshal(sum)
		if err != nil || sum.String() != c.text || string(encoded) != c.json {
			t.Errorf("%q + %q: got %v, %s, %v", c.first, c.second, sum, encoded, err)
		}
	}
}

func TestAnUnreadRestMayBeAnyTenants(t *testing.T) {
	first := Add([]Part{part("m", "r", "a", "58"), {Meter: "m", Reason: "r", Share: UnknownRest}})[0].Shares[0]
	if first.Tenant != "a" || first.Quantity.Net() != "58" || !first.Quantity.Unknown {
		t.Errorf("got %+v, want at least 58 for a", first)
	}
}
