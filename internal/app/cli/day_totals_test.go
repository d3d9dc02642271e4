package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The customer c subscribes at noon, or its trial ends then. It uses 700 before that and 300 after it. The customer old
// has paid for days.
func TestDayTotalOfAFirstDay(t *testing.T) {
	pgtest.Long(t)
	for name, clock := range map[string]string{"start": "00:00:00Z", "end": "23:59:59Z", "trial": "23:59:59Z"} {
		t.Run(name, func(t *testing.T) {
			r := newRedeployed(t)
			r.zero = time.Now().UTC().Truncate(24 * time.Hour).Add(-12 * time.Hour)
			day := r.zero.Format(time.DateOnly)
			price := r.ask(-50*time.Hour, "POST", "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
				"recurring[interval]=week&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens").ID
			r.ask(-50*time.Hour, "POST", "/v1/subscriptions", "customer=cus_old&items[0][price]="+price)
			var subscribed time.Duration
			want := "old[{50}] c[{300}]"
			form := "customer=cus_c&items[0][price]=" + price
			if name == "trial" {
				subscribed = -40 * time.Hour
				form += fmt.Sprint("&trial_end=", r.zero.Unix())
				want = "c[{0}] " + want // the trial has an invoice of its own
			}
			r.ask(subscribed, "POST", "/v1/subscriptions", form)
			r.sandbox.SetTime(r.zero)
			r.deploy(oneLane{"stripe", ownKey, "meters: {tokens: {}}"})
			r.work()

			file, refused := filepath.Join(t.TempDir(), "day.csv"), filepath.Join(t.TempDir(), "refused.ndjson")
			const lines = "tenant_key,meter,value,at\ncus_old,tokens,50,%[1]sT%[2]s\ncus_c,tokens,1000,%[1]sT%[2]s\n"
			must(os.WriteFile(file, fmt.Appendf(nil, lines, day, clock), 0o600))
			r.run("usage", "import", file, "--errors", refused).wants(exitFindings, "during that day, at "+day+"T12:00:00Z")
			r.run("usage", "import", file, "--whole-days", "--dry-run").wants(exitOK)
			r.work()
			r.has("50", sentTotalSQL)

			text, err := os.ReadFile(refused)
			must(err)
			owed := strings.NewReplacer(",1000,", ",300,", clock, "18:00:00Z").Replace(string(text))
			must(os.WriteFile(refused, []byte(owed), 0o600))
			r.run("usage", "import", refused).wants(exitOK)
			r.run("usage", "import", file).wants(exitFindings)
			r.work()
			r.sandbox.Advance(6 * 24 * time.Hour)
			r.invoiced(want)
		})
	}
}

// The day's total so far is imported before the customer subscribes at noon, and restated afterwards.
func TestRestatedTotalOfAFirstDay(t *testing.T) {
	pgtest.Long(t)
	r := newRedeployed(t)
	r.zero = time.Now().UTC().Truncate(24 * time.Hour).Add(-12 * time.Hour)
	day := r.zero.Format(time.DateOnly)
	price := r.ask(0, "POST", "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
		"recurring[interval]=week&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens").ID
	r.ask(0, "POST", "/v1/subscriptions", "customer=cus_c&items[0][price]="+price)
	r.deploy(oneLane{"stripe", ownKey, "meters: {tokens: {}}"})
	file := filepath.Join(t.TempDir(), "day.csv")
	export := func(lines string) string {
		must(os.WriteFile(file, []byte("tenant_key,meter,value,at\n"+strings.ReplaceAll(lines, "DAY", day)), 0o600))
		return file
	}
	r.run("usage", "import", export("cus_c,tokens,100,DAYT00:00:00Z\n")).wants(exitOK)
	r.work()

	r.run("usage", "import", "--restate", export("cus_c,tokens,1000,DAYT00:00:00Z\n")).wants(exitFindings, "during that day, at "+day+"T12:00:00Z")
	r.run("usage", "import", "--restate", export("cus_c,tokens,700,DAYT00:00:00Z\ncus_c,tokens,300,DAYT12:00:00Z\n")).wants(exitOK)
	r.work()
	r.sandbox.Advance(8 * 24 * time.Hour)
	r.invoiced("c[{300}]")
}

// The tenant t uses 9,000 until it goes from the customer old to new at noon, and 100 after that.
func TestDayTotalOfAHandover(t *testing.T) {
	pgtest.Long(t)
	for name, clock := range map[string]string{"start": "00:00:00Z", "end": "23:59:59Z"} {
		t.Run(name, func(t *testing.T) {
			r := newRedeployed(t)
			r.zero = time.Now().UTC().Truncate(24 * time.Hour).Add(-12 * time.Hour)
			day, before := r.zero.Format(time.DateOnly), r.zero.Add(-24*time.Hour).Format(time.DateOnly)
			price := r.ask(-50*time.Hour, "POST", "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
				"recurring[interval]=week&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens").ID
			r.ask(-50*time.Hour, "POST", "/v1/subscriptions", "customer=cus_old&items[0][price]="+price)
			r.ask(-49*time.Hour, "POST", "/v1/subscriptions", "customer=cus_new&items[0][price]="+price)
			r.deploy(oneLane{"stripe", ownKey, "meters: {tokens: {}}"})
			r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'cus_old'), ('fixed', 'cus_typo')`)
			r.work()
			r.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_new'`)
			r.db.Exec(t, `UPDATE weir.payers SET since = least(since, $1), noted_at = $1::timestamptz + (noted_at - now()) / 100`, r.zero)
			r.work()

			file := filepath.Join(t.TempDir(), "day.csv")
			const lines = "tenant_key,meter,value,at\nt,tokens,50,%[3]sT%[2]s\nt,tokens,9100,%[1]sT%[2]s\nfixed,tokens,7,%[1]sT%[2]s\n"
			must(os.WriteFile(file, fmt.Appendf(nil, lines, day, clock, before), 0o600))
			r.run("usage", "import", file).wants(exitFindings, "changed during that day, at "+day+"T12:00:00Z")
			r.work()
			r.has("57", sentTotalSQL)

			parts := filepath.Join(t.TempDir(), "parts.csv")
			const split = "tenant_key,meter,value,at\nt,tokens,9000,%[1]sT%[2]s\nt,tokens,100,%[1]sT12:00:00Z\n"
			must(os.WriteFile(parts, fmt.Appendf(nil, split, day, "00:00:00Z"), 0o600))
			r.run("usage", "import", parts).wants(exitOK)
			r.work()
			r.run("usage", "import", file).wants(exitFindings, "changed during that day")
			r.work()
			r.sandbox.Advance(6 * 24 * time.Hour)
			r.invoiced("old[{9050}] new[{107}]")
		})
	}
}
