package cli

import (
	"encoding/csv"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// exports checks the customer's file for a name, whose lines are written like "reference|dimensions|quantity", and that
// it adds up to an invoice of the sandbox.
func (d *invoicedDay) exports(name string, invoice stripeInvoice, want string) {
	d.t.Helper()
	out := d.run("explain", name, "--items", "--csv").wants(exitOK, "time,reference,meter,dimensions,quantity\n").stdout
	records, err := csv.NewReader(strings.NewReader(out)).ReadAll()
	must(err)
	var lines []string
	var exported, invoiced int
	for _, r := range records[1:] {
		quantity, err := strconv.Atoi(r[4])
		must(err)
		exported += quantity
		lines = append(lines, r[1]+"|"+r[3]+"|"+r[4])
	}
	for _, line := range invoice.Lines.Data {
		invoiced += line.Quantity
	}
	if got := strings.Join(lines, "\n"); got != want || exported != invoiced {
		d.t.Errorf("the file has %d, and the invoice %d. Got:\n%s\nwant:\n%s", exported, invoiced, got, want)
	}
}

// firstDaysInvoice returns the id of the invoice for the first day.
func (d *invoicedDay) firstDaysInvoice() (id string) {
	const sql = `SELECT invoice FROM weir.invoice_lines WHERE invoice <> '' AND (result ->> 'invoiced')::numeric > 0 LIMIT 1`
	must(d.db.Pool().QueryRow(d.t.Context(), sql).Scan(&id))
	return id
}

func (d *invoicedDay) recordWords(at time.Duration, id string, value int) {
	const sql = `SELECT weir.record_usage('cus_c', 'words', $1, $2, $3, '{"model": "a,\"b\""}')`
	d.db.Exec(d.t, sql, value, id, d.zero.Add(at))
}

func TestCustomersFileAddsUpToTheInvoice(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {carry_forward: true}, words: {dimensions: [model], carry_forward: true}}}")
	d.subscribeBoth()
	enqueue := func(at time.Duration, ref string, value int) {
		d.db.Exec(t, `
			INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
			VALUES ('cus_c', $1, 'test',
			        jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', $2::int, 'timestamp', $3::timestamptz))`,
			ref, value, d.zero.Add(at))
	}
	enqueue(time.Hour, "=1+1", 1000)
	enqueue(time.Hour+time.Minute, "correction", -100)
	d.recordWords(time.Hour+2*time.Minute, "removed", 40)
	d.recordWords(time.Hour+3*time.Minute, "@req_1", 70)
	d.recordWords(time.Hour+4*time.Minute, "req_1 undone", -20)
	d.sendAt(2 * time.Hour)
	d.compareNow()
	d.db.Exec(t, `BEGIN; SET LOCAL session_replication_role = replica; DELETE FROM weir.usage WHERE value = 40; COMMIT`)

	// These miss the first invoice, and are carried to the second.
	enqueue(3*time.Hour, "late item", 300)
	d.recordWords(3*time.Hour, "late row", 8)
	enqueue(26*time.Hour, "second day", 5)
	d.work()
	d.compareNow()
	d.compareNow()

	invoices := d.nextInvoices()
	d.exports(d.firstDaysInvoice(), invoices[1], `'=1+1||1000
correction||-100
'@req_1|model=a,"b"|70
req_1 undone|model=a,"b"|-20
late row|model=a,"b"|8
Total of 1 event of this day, whose details are no longer kept||40
Usage that is not billed on this invoice||-8`)
	d.exports("cus_c", invoices[0], `second day||5
Usage carried over from an earlier period||300
Usage carried over from an earlier period|model=a,"b"|8`)
}

func TestCustomersFileDeductsWaivedUsageAndOmitsFreeUsage(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {words: {}}}")
	d.subscribe(0, "c", "flexible", "words")
	d.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('cus_c', 'cus_c', true), ('cus_trial', 'cus_c', false)`)
	d.use(time.Hour, "trial", "words", 9000)
	d.recordWords(time.Hour, "paid", 70)
	d.sendAt(2 * time.Hour)
	d.confirm("a dispute", "hold", "--tenant", "cus_c").wants(exitOK)
	d.recordWords(3*time.Hour, "disputed", 500)
	d.sendAt(4 * time.Hour)
	d.confirm("goodwill", "abandon", "--tenant", "cus_c").wants(exitOK)
	d.compareNow()

	d.exports(d.firstDaysInvoice(), d.nextInvoices()[1], `paid|model=a,"b"|70
disputed|model=a,"b"|500
Usage that is not billed on this invoice||-500`)
}
