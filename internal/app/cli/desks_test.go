package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Late usage, a tenant without a customer and a changed row are settled in the queue, on a desktop and on a phone.
func TestQueueInABrowser(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	for _, width := range []int64{1440, 390} {
		t.Run(fmt.Sprint(width), func(t *testing.T) { settlesInTheQueue(t, &chromium, width) })
	}
}

// troubled returns a database with those three troubles, a misspelt meter, and a copied row.
func troubled(t *testing.T) *scene {
	s := &scene{billing: newBilling(t, sandbox.Config{})}
	missed(s)
	configure(t, s.cli, "usage: {interval: 50ms, meters: {tokens: {customers: table, grace: 1ms}}}")
	s.db.Exec(t, `CREATE TABLE calls (id int PRIMARY KEY, tenant_key text, meter text, value int, at timestamptz);
		INSERT INTO weir.customers (tenant_key, customer) VALUES ('known', 'cus_known')`)
	s.run("usage", "attach", "public.calls", "--apply").wants(exitOK)
	s.db.Exec(t, `INSERT INTO calls SELECT *, now() - interval '2 hours'
		FROM (VALUES (1, 'known', 'tokens', 100), (2, '<b>new', 'tokens', 1250), (3, 'known', 'tokns', 9)) v`)
	s.run("run", "--once")
	s.db.Exec(t, `UPDATE calls SET value = 120 WHERE id = 1`)
	s.db.Exec(t, `INSERT INTO calls SELECT 4, tenant_key, meter, 5, at, weir_xact FROM calls WHERE id = 1`)
	return s
}

func settlesInTheQueue(t *testing.T, chromium *browser.Browser, width int64) {
	address := "127.0.0.1:" + freePort(t)
	p := &atBrowser{Tab: chromium.Tab(t, "http://"+address+"/"), t: t}
	s := troubled(t)
	token := strings.Repeat("queue", 7)
	s.env = append(s.env, "WEIR_HTTP_CONSOLE_LISTEN="+address, "WEIR_HTTP_CONSOLE_USERS=ada operate "+token,
		"WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m")
	ctx, stop := context.WithCancel(t.Context())
	_, done := s.runBeside(ctx)
	defer func() { stop(); (<-done).wants(exitOK) }()
	comesTo := func(want, sql string) {
		t.Helper()
		pgtest.Eventually(t, time.Minute, func() error {
			var got string
			if err := s.db.Pool().QueryRow(ctx, sql).Scan(&got); err != nil || !strings.Contains(got, want) {
				return fmt.Errorf("got %q, %v; want %q", got, err, want)
			}
			return nil
		})
	}
	fits := func(name string) {
		t.Helper()
		p.Until(`document.documentElement.scrollWidth <= innerWidth`)
		if found := p.Violations(); len(found) > 0 {
			t.Errorf("%s: %v", name, found)
		}
		if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
			p.Screenshot(filepath.Join(folder, fmt.Sprint(name, width, ".png")))
		}
	}
	settle := func(row, verb, shows string) {
		t.Helper()
		p.ClickBeside(row, "Preview: "+strings.ToLower(verb))
		p.Wait("Nothing has changed yet", shows)
		fits(verb)
		p.confirms(verb, "agreed with finance", "Done.")
		p.Click("Back to the queue")
	}
	comesTo("usage.drift", `SELECT result::text FROM weir.audits WHERE kind = 'problems'`)
	p.Look(width, "light")
	p.Open("http://" + address + "/queue")
	p.Fill("Token", token)
	p.Click("Sign in")
	p.Wait("<b>new", "1,250", "1 changed row", "cus_1")
	fits("queue")

	settle("after the invoice was closed", "Carry forward", "cus_1")
	p.Fill("The customer of <b>new", "cus_new")
	settle("1,250", "Set customer", "cus_new")
	settle("1 copied row", "Dismiss", "known")

	p.Click("Preview: bill the difference")
	p.Wait("Nothing has changed yet", "20")
	s.db.Exec(t, `UPDATE calls SET value = 130 WHERE id = 1`)
	p.confirms("Bill the difference", "too late", "Something has changed since the preview.")
	p.Click("Back to the queue")
	settle("changed row", "Bill the difference", "30")
	comesTo("cus_1 14, cus_known 130, cus_new 1250.", `
		SELECT string_agg(customer || ' ' || sum, ', ' ORDER BY customer) || '.'
		  FROM (SELECT payload ->> 'customer' AS customer, sum((payload ->> 'value')::numeric)
		          FROM weir.items WHERE state IN ('accepted', 'confirmed') GROUP BY 1) sent`)
	p.Open("http://" + address + "/queue")
	settle("Preview: write off", "Write off", "tokns")
	comesTo("5 0", `SELECT count(*) || ' ' || (SELECT count(*) FROM weir.escaped_rows) FROM weir.acts WHERE actor = 'ada'`)
	s.run("usage", "audit").wants(exitOK)
	p.Open("http://" + address + "/customer")
	fits("customers")
}
