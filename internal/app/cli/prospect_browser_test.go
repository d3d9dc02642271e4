package cli

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// No page promises a bill to a customer without a subscription, without a price, or after a cancellation.
// go test -artifacts keeps a screenshot of each page.
func TestNoPagePromisesABillInABrowser(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "meters: {tokens: {}}")
	gone := d.subscribe(0, "gone", "flexible", "tokens")
	d.subscribe(0, "words", "flexible", "words")
	d.enqueueTokens(time.Hour, "gone", 1000)
	d.enqueueTokens(time.Hour, "none", 2000)
	d.sendAt(2 * time.Hour)
	d.enqueueQuarantined(time.Hour, "words", 30, "meter_unknown")
	d.enqueueQuarantined(3*time.Hour, "none", 40, "meter_unknown")
	d.ask(time.Since(d.zero)-2*time.Second, http.MethodDelete, "/v1/subscriptions/"+gone.ID, "")
	d.compareNow()
	d.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE customer = 'cus_gone' AND invoice = ''`) // no search has found it yet

	site := "http://" + freeAddress(t)
	token := strings.Repeat("bills", 7)
	d.env = append(d.env, "WEIR_HTTP_CONSOLE_LISTEN="+strings.TrimPrefix(site, "http://"),
		"WEIR_HTTP_CONSOLE_USERS=ada operate "+token, "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m")
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	tab := chromium.Tab(t, site+"/")
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan *result, 1)
	go func() { done <- d.runContext(ctx, "console") }()
	defer func() {
		stop()
		(<-done).wants(exitOK)
	}()
	comesToAnswer(t, "GET", site+"/queue", "", http.StatusForbidden)
	tab.Open(site + "/")
	tab.Fill("Token", token)
	tab.Click("Sign in")

	for _, width := range []int64{1440, 390} {
		tab.Look(width, "light")
		sees := func(name string, texts ...string) {
			t.Helper()
			tab.Wait(texts...)
			tab.Screenshot(filepath.Join(t.ArtifactDir(), fmt.Sprint(name, "-", width, ".png")))
			if text := tab.Text(); strings.Contains(text, "Who is billed") || strings.Contains(text, "Nothing to do: ") {
				t.Errorf("%s says:\n%s", name, text)
			}
		}
		tab.Open(site + "/items/1")
		sees("cancelled", "may get on no invoice", "weir invoices --customer cus_gone")
		tab.Open(site + "/items/3")
		tab.Click("Preview: requeue")
		sees("no-price", "but bill nothing", "had no price for this meter", "weir last read the subscriptions")
		tab.Open(site + "/items/4")
		tab.Click("Preview: requeue")
		sees("no-subscription", "had no subscription", "Whose usage it is")
		tab.Open(site + "/customer?q=cus_none")
		sees("customer", "has usage that no invoice bills", "subscribe cus_none to a price for tokens")
		tab.Open(site + "/")
		sees("overview", "2 items are quarantined")
	}
}
