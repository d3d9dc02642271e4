package explain

import (
	"fmt"
	"testing"

	"github.com/shopspring/decimal"
)

// A Metronome line has the usage of all the customer's names. It may be regenerated with what came late, and rounded.
func TestAliasesShareTheirLine(t *testing.T) {
	w := newWorld(t)
	w.exec(`UPDATE weir.customers SET customer = 'cus_2' WHERE tenant_key = 'beta'`)
	w.use("acme", "tokens", day, 100, "small")
	w.sendInTime()
	w.use("beta", "tokens", day, 20, "small")
	w.send()
	l := lineOf("tokens", 200)
	l.Customer, l.Aliases, l.Estimated = "id_1", []string{"cus_1", "cus_2"}, true
	l.Less, l.More, l.Roundings = decimal.NewFromInt(100), decimal.New(1, -9), 1
	void := l
	void.Invoice, void.ReplacedBy, void.Quantity = "in_0", l.Invoice, decimal.NewFromInt(100)
	w.invoice(l, void)
	c := configOf(Database{Pool: w.pool})
	c.Lanes = map[string]Lane{"stripe": {Provider: "Metronome", Aliases: true}}
	for name, customer := range map[string]string{"acme": "cus_1", "cus_2": "cus_2", "id_1": "cus_1", "in_1": "cus_1"} {
		r := read(t, c, Query{Name: name, Hour: begins.Add(day)})
		bills(t, r, "tokens 120 = 120 rounded+80 = 200")
		same(t, fmt.Sprintln(r.Bills[0].Customer, len(r.Bills[0].Detail.Items)), customer+" 2\n")
	}
}
