package cli

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Support searches for a request's id in the relay's own console, and refunds one of two events that have it.
func TestRefundInABrowser(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	t.Run("raw usage", func(t *testing.T) { refundsInTheConsole(t, &chromium, 1440, rawEvent) })
	t.Run("an outbox row on a phone", func(t *testing.T) { refundsInTheConsole(t, &chromium, 390, outboxEvent) })
}

func refundsInTheConsole(t *testing.T, chromium *browser.Browser, width int64, record recorder) {
	const id = "req-<b>7f3a"
	d := newRefundDay(t)
	address := "127.0.0.1:" + freePort(t)
	p := &atBrowser{Tab: chromium.Tab(t, "http://"+address+"/"), t: t}
	record(d, time.Hour, "a", id, 250)
	d.sendEarly()
	record(d, 26*time.Hour, "a", "another", 1000)
	record(d, 26*time.Hour, "b", id, 40)
	d.sendAt(27 * time.Hour)
	d.compareNow()

	relay := d.as("relay")
	token := strings.Repeat("refund", 6)
	relay.env = append(relay.env, "WEIR_HTTP_CONSOLE_LISTEN="+address, "WEIR_HTTP_CONSOLE_USERS=ada operate "+token,
		"WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m", "WEIR_REPLICATION_ENABLED=false", "WEIR_HTTP_LISTEN=off")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log, done := relay.runBeside(ctx)
	shows := func(name string, texts ...string) {
		t.Helper()
		p.Wait(texts...)
		p.Until(`document.documentElement.scrollWidth <= innerWidth`)
		if found := p.Violations(); len(found) > 0 {
			t.Errorf("%s: %v", name, found)
		}
		if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
			p.Screenshot(filepath.Join(folder, fmt.Sprint("refund-", name, width, ".png")))
		}
	}
	pgtest.Eventually(t, time.Minute, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return fmt.Errorf("%w; the relay's log:\n%s", err, log)
		}
		return conn.Close()
	})
	p.Look(width, "light")
	p.Open("http://" + address + "/event?q=nobody")
	p.Fill("Token", token)
	p.Click("Sign in")
	shows("none", "weir finds no event nobody.")

	p.Open("http://" + address + "/search?q=" + url.QueryEscape(id))
	shows("found", "2 events match "+id, "is on invoice in_", "goes on the next invoice of cus_b")
	p.Click("Preview: refund 250 tokens")
	shows("preview", "Nothing has changed yet", "credit the 250 tokens on the next invoice of cus_a")
	p.confirms("Refund", "the request had failed", "Done.")
	p.Click("Back to the event")
	shows("done", "A refund of 250 tokens was recorded")
	if strings.Contains(p.Text(), "Sent as") {
		p.Click("item 1")
		shows("item", "Its invoice and refund")
	}
	stop()
	(<-done).wants(exitOK)

	d.has("ada: the request had failed", `SELECT actor || ': ' || reason FROM weir.acts WHERE action = 'usage correct'`)
	d.work()
	d.compareNow()
	d.work()
	if got := d.invoicedInAll(); got["cus_a"] != 1000 || got["cus_b"] != 40 {
		t.Errorf("want 1,000 tokens on the invoices of cus_a and 40 on those of cus_b, got %v", got)
	}
}
