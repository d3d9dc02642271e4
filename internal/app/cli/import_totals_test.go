package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// importTotals imports totals of tokens for cus_c, by their times.
func (d *invoicedDay) importTotals(totals map[time.Duration]int) {
	d.t.Helper()
	text := []byte("tenant_key,meter,value,at\n")
	for at, total := range totals {
		text = fmt.Appendf(text, "cus_c,tokens,%d,%s\n", total, d.zero.Add(at).UTC().Format(time.RFC3339))
	}
	file := filepath.Join(d.t.TempDir(), "totals.csv")
	must(os.WriteFile(file, text, 0o600))
	d.run("usage", "import", file).wants(exitOK)
}

// hourlyTotals returns 100 tokens for each of the day's first hours.
func hourlyTotals(hours int) map[time.Duration]int {
	totals := map[time.Duration]int{}
	for hour := range hours {
		totals[time.Duration(hour)*time.Hour] = 100
	}
	return totals
}

// What docs/billing/files.md says of totals holds. A customer uses 100 tokens an hour, and subscribes or cancels at about
// noon, so 1,200 are owed.
func TestTotalsAreNotDivided(t *testing.T) {
	pgtest.Long(t)
	const (
		noon    = 12*time.Hour - 10*time.Minute
		dayEnd  = 24*time.Hour - time.Second
		atNight = 25 * time.Hour
	)
	for name, tt := range map[string]struct {
		cancels  bool
		totals   map[time.Duration]int
		imported time.Duration
		invoice  string
		named    string // what weir asks about, since no subscription has it
	}{
		"a first day, dated at its start": {totals: map[time.Duration]int{0: 2400}, imported: atNight, invoice: "c[{0}]", named: "2400"},
		"a first day, dated at its end":   {totals: map[time.Duration]int{dayEnd: 2400}, imported: atNight, invoice: "c[{2400}]"},
		"a first day in hours":            {totals: hourlyTotals(24), imported: atNight, invoice: "c[{1200}]", named: "1200"},
		"a last day, dated at its end":    {cancels: true, totals: map[time.Duration]int{dayEnd: 1200}, imported: atNight, invoice: "c[{0}]", named: "1200"},
		"a last day in hours":             {cancels: true, totals: hourlyTotals(12), imported: noon - 10*time.Minute, invoice: "c[{1200}]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 0}}}")
			began := noon
			if tt.cancels {
				began = 0
			}
			subscription := d.subscribe(began, "c", "classic", "tokens")
			if tt.imported < noon {
				d.importTotals(tt.totals)
				d.sendAt(tt.imported)
			}
			if tt.cancels {
				d.ask(noon, http.MethodDelete, "/v1/subscriptions/"+subscription.ID+"?invoice_now=true", "")
			}
			if tt.imported > noon {
				d.importTotals(tt.totals)
				d.sendAt(tt.imported)
			}
			d.compareNow()
			var problem string
			if tt.named != "" {
				problem = "invoice.free_or_owed cus_c " + tt.named
			}
			d.invoiceProblem(problem)
			d.invoiced(tt.invoice)
		})
	}
}
