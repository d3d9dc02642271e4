package cli

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// carries confirms what weir invoices carry offers, and checks the values of all carries.
func (d *invoicedDay) carries(want string) {
	d.t.Helper()
	var preview struct{ Token string }
	if out := d.run("invoices", "carry", "--json"); out.code == exitOK {
		out.json(&preview)
		d.run("invoices", "carry", "--yes", "--token", preview.Token, "--reason", "a test", "--actor", "ann")
	}
	d.has(want, `SELECT coalesce(string_agg(payload ->> 'value', ' '), '') FROM weir.outbox WHERE subject_kind = 'carry'`)
}

// In classic mode Stripe drops the usage before a change of price, and a maximum starts again.
func TestPeakBeforeAPriceChangeIsNotCarried(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		aggregate     string
		before, after int
		readings      sandbox.Readings
		differs       bool
	}{
		"the same seats":               {aggregate: "max", before: 10, after: 10},
		"fewer seats":                  {aggregate: "max", before: 15, after: 10, differs: true},
		"the same users":               {aggregate: "unique", before: 1, after: 1},
		"a line with the whole period": {aggregate: "max", before: 10, after: 10, readings: sandbox.Readings{WholePeriodLines: true}, differs: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, tt.readings)
			d.configure("usage: {meters: {seats: {repeat: false, aggregate: " + tt.aggregate + "}}}")
			use := func(at time.Duration, value int) {
				d.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, key, at) VALUES ('cus_c', 'seats', $1, 'ann', $2)`, value, d.zero.Add(at))
			}
			sub := d.subscribe(0, "c", "classic", "seats")
			d.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) SELECT 'cus_c', $1::timestamptz + h * interval '1 hour' FROM unnest('{0,3,24}'::int[]) h`, d.zero)
			use(time.Hour, tt.before)
			d.sendAt(2 * time.Hour)
			d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("seats"))
			use(4*time.Hour, tt.after)
			d.sendAt(5 * time.Hour)
			d.compareNow()
			if tt.before > tt.after { // the period's peak exceeds its line, and only that excess is owed
				d.run("invoices", "carry").wants(exitOK, "cost in its own period: 5 cents")
				d.carries("5")
				return
			} else if tt.differs {
				d.run("invoices", "late").wants(exitFindings)
				d.run("invoices", "carry").wants(exitFailed, "billed once a period")
			} else {
				d.run("invoices", "late").wants(exitOK, nothingUnsettled)
				d.run("invoices").wants(exitOK)
			}
			d.carries("")
		})
	}
}

// A maximum of 1000 is billed at a price that then changes, and is lowered to 10. Each line shows its own difference.
func TestMaximumLoweredAfterAPriceChange(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		after    int // seats at the new price
		readings sandbox.Readings
		unbilled []string // by line
	}{
		"fewer seats":                  {after: 4, unbilled: []string{"-990"}},
		"more seats":                   {after: 25, unbilled: []string{"-990", "15"}},
		"more than the wrong maximum":  {after: 1200, unbilled: []string{"-990", "990"}},
		"a line with the whole period": {after: 4, readings: sandbox.Readings{WholePeriodLines: true}, unbilled: []string{"-990"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, tt.readings)
			d.configure("usage: {meters: {seats: {aggregate: max, repeat: false}}}")
			use := func(at time.Duration, value int) {
				d.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'seats', $1, $2)`, value, d.zero.Add(at))
			}
			sub := d.subscribe(0, "c", "flexible", "seats")
			d.db.Exec(t, `
				INSERT INTO weir.edges (tenant_key, at, kind)
				SELECT 'cus_c', $1::timestamptz + h * interval '1 hour', kind
				  FROM (VALUES (0, 'period'), (3, 'price'), (24, 'period')) e (h, kind)`, d.zero)
			use(time.Hour, 1000)
			d.sendAt(2 * time.Hour)
			d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("seats"))
			use(4*time.Hour, tt.after)
			d.db.Exec(t, `SELECT weir.lower_maximum('cus_c', 'seats', '{}', $1, 10, 0)`, d.zero.Add(time.Hour))
			d.sendAt(5 * time.Hour)
			d.compareNow()

			var late struct{ Lines []struct{ Amount string } }
			d.run("invoices", "late", "--json").wants(exitFindings, "corrected_max").json(&late)
			var unbilled []string
			for _, l := range late.Lines {
				unbilled = append(unbilled, l.Amount)
			}
			if out := d.run("invoices", "late").stdout; !slices.Equal(unbilled, tt.unbilled) || strings.Contains(out, "invoices carry") {
				t.Errorf("want %v, and no advice to carry:\n%s", tt.unbilled, out)
			}
			d.carries("")
		})
	}
}
