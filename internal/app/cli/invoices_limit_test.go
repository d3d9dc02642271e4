package cli

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// lastMinutes is what a customer with 100 tokens a second uses between a flush and the change that follows it.
const lastMinutes = 2 * 60 * 100

// cancelAtWork has a customer cancel with an invoice, which lacks the tokens of the last minutes.
func cancelAtWork(t *testing.T, settings string) *invoicedDay {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure(settings)
	sub := d.subscribe(0, "c", "flexible", "tokens")
	d.use(time.Hour, "c", "tokens", 5000)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
	d.use(3*time.Hour-2*time.Minute, "c", "tokens", lastMinutes)
	d.sendAt(4 * time.Hour)
	d.compareNow()
	return d
}

// With the guide's settings, a busy customer's cancellation needs nobody.
func TestGuideWritesOffTheLastMinutes(t *testing.T) {
	pgtest.Long(t)
	meters := regexp.MustCompile(`(?m)^usage:\n  meters:\n(    .*\n)+`).FindString(goingLive(t, "## 3. Write the settings")[0].text)
	d := cancelAtWork(t, meters)
	d.invoiceProblem("")
	d.has(strconv.Itoa(lastMinutes), `SELECT sum(written_off)::text FROM weir.settlements`)
}

func TestRemainderAboveTheLimitNamesTheSetting(t *testing.T) {
	pgtest.Long(t)
	d := cancelAtWork(t, "usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 100}}}")
	d.invoiceProblem("invoice.differs cus_c 12000")
	d.run("invoices", "late").wants(exitFindings, "write_off_up_to")
	d.run("queue").wants(exitOK, "write_off_up_to")

	d.configure("usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 12000}}}")
	d.compareNow()
	d.invoiceProblem("")
}

// Every example is for tokens.
func TestExamplesCoverTheLastMinutes(t *testing.T) {
	for file := range strings.FieldsSeq("docs/guide/4-going-live.md docs/operate/further-uses.md docs/billing/invoices.md") {
		limits := regexp.MustCompile(`write_off_up_to: (\d+)`).FindAllStringSubmatch(textOf(repository+"/"+file), -1)
		if len(limits) == 0 {
			t.Errorf("%s has no example", file)
		}
		for _, found := range limits {
			if limit, _ := strconv.Atoi(found[1]); limit < lastMinutes {
				t.Errorf("%s has %s", file, found[0])
			}
		}
	}
}
