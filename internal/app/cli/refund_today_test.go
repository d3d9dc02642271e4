package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// Whoever follows the guide pays a correction back once, although the policy would credit it on the next invoice.
func TestGuideRefundsToday(t *testing.T) {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {carry_forward: true}}}")
	d.subscribe(0, "42", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "42", 100_000)
	d.sendAt(2 * time.Hour)
	d.enqueueTokens(26*time.Hour, "42", 50_000)
	d.sendAt(27 * time.Hour)
	d.compareNow()
	d.enqueueTokens(time.Hour, "42", -30_000)
	d.configure("usage: {meters: {tokens: {}}}") // so that the round which sends it leaves it open
	d.run("run", "--once").wants(exitOK, "accepted=1")

	steps := pastable(blocks(t, repository+everydayPage, "## Refund today")[0].text)
	compare, writeOff := strings.Fields(steps[0])[1:], strings.Fields(steps[1])[1:]
	const cause = " -30000 accepted after the invoice was closed"
	d.run(compare...).wants(exitFindings, "30000 too much", cause)
	d.run("invoices", "late").wants(exitFindings, "30000 billed too much;"+cause).omits("+30000")
	at := d.zero.Add(time.Hour).UTC().Format(time.RFC3339)
	d.run("explain", "cus_42", "--at", at).wants(exitOK, "Billed too much", "30,000 more  a correction of -30,000").
		omits("+30,000", "Late correction")

	d.yes(append(writeOff, "--reason", "a refund")...).wants(exitOK, "-30000", "written off")
	d.run(writeOff...).wants(exitFailed, "no invoice line with an unsettled difference")
	d.configure("usage: {meters: {tokens: {carry_forward: true}}}")
	d.compareNow()
	d.has("0", `SELECT count(*)::text FROM weir.outbox WHERE subject_kind = 'carry'`)
	d.asksNothing()
}
