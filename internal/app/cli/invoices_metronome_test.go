package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// A token that may only send still delivers. Once it may read, periods are learnt, and late usage is listed and carried.
func TestMetronomeInvoices(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const day = 24 * time.Hour
	m := onMetronome(t, "usage: {meters: {tokens: {lane: billing}}}\n", metronome.Summing("tokens"))
	s, begins := m.sandbox, m.hour.Add(-10*day)
	acme, _ := s.Customer("acme")
	s.Advance(-10 * day)
	s.AddRate(metronome.Rate{Card: "list", Product: s.AddProduct(metronome.Product{Metric: s.Metrics()[0].ID}), From: begins, Entitled: true, Price: 1})
	s.AddContract(metronome.Contract{Customer: acme.ID, Card: "list", From: begins, Schedule: metronome.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}})
	s.Advance(10 * day)
	m.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('t', 'billing', 'acme')`)
	m.hour = begins.Add(day)
	m.enqueue(m.db, "late", "acme", "tokens", 7)

	reads := []string{metronome.ListCustomers, metronome.ListContracts, metronome.ListInvoices, metronome.ListProducts}
	s.Refuse(http.StatusForbidden, reads...)
	m.run("run", "--once").wants(exitOK, "accepted=1")
	m.run("doctor", "--offline").wants(exitOK, "can't read its customers' billing periods", "needs the permission to read customers")

	s.Refuse(0, reads...)
	m.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
	m.db.Exec(t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/billing'`)
	m.run("run", "--once").wants(exitOK)
	var ends time.Time
	if err := m.db.Pool().QueryRow(t.Context(), `SELECT ends FROM weir.period('t', 'tokens', now())`).Scan(&ends); err != nil || !ends.Equal(begins.Add(14*day)) {
		t.Errorf("the period ends at %v: %v", ends, err)
	}
	m.run("invoices", "late", "--customer", "acme").wants(3, acme.ID+" (acme)", " 7 accepted after the invoice was closed")
	preview := m.run("invoices", "carry", "--customer", "acme")
	m.run("invoices", "carry", "--customer", "acme", "--yes", "--token", tokenIn(preview.stdout), "--reason", "checked").wants(exitOK, "is carried forward")
	m.run("invoices").wants(exitOK, " 7 too little, settled")
}
