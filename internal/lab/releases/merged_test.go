package releases

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/process"
)

// worksBesideMerging runs a relay of a release beside one that merges items of the open period. The release's gauges
// follow, and the audit, the invoice and its explanations are the same as without merging.
func worksBesideMerging(t *testing.T, old, now build) {
	audits := map[string]string{}
	for mergeAfter, left := range map[string]int{"0s": 4, "2d": 1} {
		s := newSite(t, now, old.commit)
		s.weir("migrate", "up")
		s.hour = s.hour.Add(-72 * time.Hour)
		s.subscribeForMonth("cus_c", s.hour.Add(-2*time.Hour))
		use := func(value, minute int) {
			s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'tokens', $1, $2)`,
				value, s.hour.Add(time.Duration(minute)*time.Minute))
		}
		s.build = old
		for n := 1; n <= 4; n++ {
			use(10*n, 10*n)
			s.weir("run", "--once")
		}
		s.weir("reconcile", "--apply")
		s.db.Exec(t, sentAtOnceSQL)
		former := s.startRelay(read(t, s.config))
		must(t, former.AwaitStreaming(t.Context()))
		confirms := func(items int) {
			t.Helper()
			pgtest.Eventually(t, 2*time.Minute, func() bool {
				s.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`)
				gauge, err := former.Metric(t.Context(), "weir_items", `state="confirmed"`)
				return err == nil && int(gauge) == items && s.count(`SELECT count(*) FROM weir.outbox`) == items
			})
		}
		confirms(4)

		s.build = now
		current := s.startRelay(strings.Replace(read(t, s.config), "usage: {", "usage: {merge_after: "+mergeAfter+", ", 1))
		confirms(left)
		use(700, 15)
		confirms(left + 1)
		must(t, current.Stop())
		use(-20, 20)
		confirms(left + 2)
		must(t, former.Stop())

		s.stripe.ClosePeriod()
		s.invoiced(780)
		for _, s.build = range []build{old, now} {
			audits[mergeAfter] += s.weir("usage", "audit").stdout
			for _, command := range [][]string{{"invoices"}, {"explain", "cus_c"}} {
				if r := s.weir(command...); r.code != 0 || !strings.Contains(r.stdout, " 780") {
					t.Errorf("%s, with merge_after %s: %s: %+v", s.commit, mergeAfter, command, r)
				}
			}
			page := s.consolePage("/customer?q=cus_c&at=" + s.hour.AddDate(0, 0, 1).Format(time.DateOnly))
			if !strings.Contains(page, "The invoice has 780") {
				t.Errorf("%s, with merge_after %s: the console shows %s", s.commit, mergeAfter, page)
			}
		}
	}
	if audits["0s"] != audits["2d"] {
		t.Errorf("without merging:\n%s\nwith merging:\n%s", audits["0s"], audits["2d"])
	}
}

// sentAtOnceSQL makes the items as old as their usage.
const sentAtOnceSQL = `
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = (payload ->> 'timestamp')::timestamptz;
UPDATE weir.deliveries d SET first_attempt_at = o.inserted_at, accepted_at = o.inserted_at, confirmed_at = o.inserted_at
  FROM weir.outbox o WHERE o.id = d.id`

func (s *site) subscribeForMonth(customer string, from time.Time) {
	var price struct{ ID string }
	s.stripe.SetTime(from)
	s.ask(&price, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=month"+
		"&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	s.ask(&struct{}{}, http.MethodPost, "/v1/subscriptions", fmt.Sprintf("customer=%s&items[0][price]=%s", customer, price.ID))
	s.stripe.SetTime(time.Now())
}

// startRelay starts the site's program with some settings, on an address of its own.
func (s *site) startRelay(settings string) *process.Relay {
	listen, err := process.FreeAddress()
	must(s.T, err)
	file := write(s.T, "weir.yaml", strings.Replace(settings, s.listen, listen, 1))
	r, err := process.Start(process.Options{Program: s.program, Config: file, Home: s.TempDir(), Listen: listen, Log: s.Output()})
	must(s.T, err)
	s.Cleanup(func() { _ = r.Kill() }) // it has ended, unless the test has failed
	return r
}

var signInLink = regexp.MustCompile(`(http://\S+)/signin\S*`)

// consolePage starts the console of the site's program, and returns one of its pages.
func (s *site) consolePage(path string) string {
	c := exec.CommandContext(s.Context(), s.program, "console",
		"--set", "http.console.listen=127.0.0.1:0", "--set", "http.console.query_timeout=1m")
	c.Env = []string{"WEIR_CONFIG=" + s.config}
	output, err := c.StdoutPipe()
	must(s.T, err)
	c.Stderr = c.Stdout
	console, err := process.StartOther(c)
	must(s.T, err)
	defer func() { must(s.T, console.Kill()) }()
	var link []string
	for lines := bufio.NewScanner(output); link == nil; link = signInLink.FindStringSubmatch(lines.Text()) {
		if !lines.Scan() {
			s.Fatal("the console has printed no link")
		}
	}
	jar, err := cookiejar.New(nil)
	must(s.T, err)
	var page []byte
	for _, address := range []string{link[0], link[1] + path} {
		response, err := (&http.Client{Jar: jar}).Get(address)
		must(s.T, err)
		page, err = io.ReadAll(response.Body)
		must(s.T, err)
		must(s.T, response.Body.Close())
	}
	return string(page)
}
