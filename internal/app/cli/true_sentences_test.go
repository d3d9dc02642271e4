package cli

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// omits checks that no text is in the output.
func (r *result) omits(texts ...string) *result {
	r.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.stdout, text) {
			r.t.Errorf("weir %s: don't want %q in:\n%s", strings.Join(r.args, " "), text, r.stdout)
		}
	}
	return r
}

// withOutboxOnly is newSubscribed without meters of raw usage, so that no relay follows the subscriptions.
func withOutboxOnly(t *testing.T) *subscribed {
	s := newSubscribed(t, sandbox.Readings{})
	s.env = override(s.env, []string{"WEIR_CONFIG=" + saved(t.TempDir(), "weir.yaml", "reconcile: {interval: 1ms}\n")})
	return s
}

// enqueueFor enqueues an item of the customer cus_c, quarantined if there is a reason.
func (s *subscribed) enqueueFor(at time.Duration, meter, value, reason string) {
	s.db.Exec(s.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
VALUES ('acme', gen_random_uuid(), 'test', nullif($4, ''),
        jsonb_build_object('customer', 'cus_c', 'meter', $2::text, 'value', $3::text, 'timestamp', $1::bigint))`,
		s.zero.Add(at).Unix(), meter, value, reason)
}

func TestStatusSaysThatNoCallIsAnswered(t *testing.T) {
	pgtest.Long(t)
	s := withOutboxOnly(t)
	s.env = override(s.env, []string{"WEIR_HTTP_LISTEN=off", "WEIR_CONFIG=" + saved(t.TempDir(), "weir.yaml", "{}\n")})
	s.subscribe(0, "c", "flexible", "tokens")
	s.sandbox.SetTime(time.Now())
	ctx, stop := context.WithCancel(t.Context())
	_, done := s.runBeside(ctx)
	defer func() { stop(); <-done }()
	// await enqueues an item a second until the status fits.
	await := func(fits func(status string) bool) {
		t.Helper()
		var last time.Time
		pgtest.Eventually(t, 2*time.Minute, func() error {
			if time.Since(last) >= time.Second {
				last = time.Now()
				s.enqueueFor(time.Since(s.zero), "tokens", "1", "")
			}
			status := s.run("top").stdout
			if strings.Contains(status, "Stripe's stream") {
				t.Fatalf("it blames a busy customer:\n%s", status)
			}
			if !fits(status) {
				return fmt.Errorf("got:\n%s", status)
			}
			return nil
		})
	}
	sends := regexp.MustCompile(`(?m)^stripe +\S+ +(0\.[1-9]|[1-9])`)
	flows := func(status string) bool {
		return strings.HasPrefix(status, "Usage flows.") && sends.MatchString(status)
	}
	await(flows)

	if _, err := s.sandbox.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Hang}}); err != nil {
		t.Fatal(err)
	}
	hung := time.Now()
	says := regexp.MustCompile(`^Usage hasn't flowed for \d+s: Stripe answers no call(?s:.*)has had no answer from Stripe for \d+s`)
	await(says.MatchString)
	if took := time.Since(hung); took > 15*time.Second {
		t.Errorf("it took %v to say so", took)
	}
	s.sandbox.ClearFaults()
	await(flows)
}

// The item waits while an anchor reset ends its period. The preview's advice then bills it.
func TestRequeueKnowsThatTheInvoiceIsClosed(t *testing.T) {
	pgtest.Long(t)
	s := withOutboxOnly(t)
	sub := s.subscribe(0, "c", "classic", "tokens")
	s.enqueueFor(time.Hour, "tokens", "3", "")
	s.workAt(2 * time.Hour)
	s.enqueueFor(time.Hour, "tokens", "500", "meter_unknown")
	s.db.Exec(t, fmt.Sprintf(`BEGIN; SET LOCAL session_replication_role = replica;
		UPDATE weir.outbox SET inserted_at = '%[1]s'; UPDATE weir.attention SET since = '%[1]s'; COMMIT`,
		s.zero.Add(time.Hour).Format(time.RFC3339)))
	s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
	s.sandbox.SetTime(time.Now())
	s.run("invoices").wants(exitFindings, " 500 quarantined")

	s.run("status").wants(exitOK, "The invoice closed ").omits("before the invoice closes")
	preview := s.run("requeue", "2").wants(exitOK, "No. Its invoice closed at",
		"Would requeue 1 item, but bill nothing yet: the invoice is closed.")
	s.confirm("the meter exists", "requeue", "2").wants(exitOK)
	s.run("run", "--once").wants(exitOK, "accepted=1")
	advised := regexp.MustCompile(`weir (invoices( carry)? --customer cus_c)`).FindAllStringSubmatch(preview.stdout, -1)
	if len(advised) != 2 {
		t.Fatalf("want two commands in:\n%s", preview.stdout)
	}
	s.run(strings.Fields(advised[0][1])...).wants(exitFindings, " 500 too little")
	s.yes(append(strings.Fields(advised[1][1]), "--reason", "a test")...).wants(exitOK, "carried forward")
	s.run("run", "--once").wants(exitOK, "accepted=1")
	s.invoiced("c[{3}] c[{500}]")
}

// The tenant of an outbox item has no edges, but weir follows its customer's subscription.
func TestDeadlineOfAnOutboxItemIsThatOfItsCustomer(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "c", "classic", "tokens")
	s.work()
	s.enqueueFor(recently, "tokens", "500", "meter_unknown")
	closes := s.zero.Add(25 * time.Hour).UTC()
	var status admin.Status
	s.run("status", "--json").json(&status)
	for _, p := range status.Needs {
		if p.Code == "reason.items" && (p.By == nil || closes.Sub(*p.By).Abs() > time.Minute) {
			t.Errorf("want the deadline %v, got %v", closes, p.By)
		}
	}
	s.run("status").wants(exitOK, "1 item is quarantined")
	s.run("requeue", "1").inOneLine().wants(exitOK, "Will it be billed? Yes", "The first invoice closes at "+closes.Format("2006-01-02T15:04"))
}

func TestExplainSaysThatTheSubscriptionHasEnded(t *testing.T) {
	pgtest.Long(t)
	for _, way := range []string{"raw usage", "outbox"} {
		for _, cancel := range []string{"", "?invoice_now=true"} {
			t.Run(way+cancel, func(t *testing.T) {
				var s *subscribed
				use := func(at time.Duration, value int) { s.use(at, "c", "tokens", value) }
				if way == "outbox" {
					s = withOutboxOnly(t)
					use = func(at time.Duration, value int) { s.enqueueFor(at, "tokens", fmt.Sprint(value), "") }
				} else {
					s = newSubscribed(t, sandbox.Readings{})
				}
				sub := s.subscribe(0, "c", "classic", "tokens")
				use(time.Hour, 10)
				s.workAt(2 * time.Hour)
				s.run("explain", "cus_c").wants(exitOK, "10 used").omits("had ended")
				s.ask(recently, http.MethodDelete, "/v1/subscriptions/"+sub.ID+cancel, "")
				use(recently+5*time.Minute, 7)
				s.work()
				s.run("invoices")
				s.run("explain", "cus_c").wants(exitOK, "The subscription had ended by").omits("so far")
			})
		}
	}
}

func TestWrittenOffUsageOfAMistypedMeterIsExplained(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	for _, value := range []int{90, 9} { // the second write-off adds to the same hour
		s.use(recently, "c", "tokns", value)
		s.run("run", "--once")
		s.yes("usage", "write-off", "--meter", "tokns", "--reason", "a typo").wants(exitOK, "written off")
	}
	s.run("explain", "cus_c").wants(exitOK, "99 used, and written off.").omits("Nothing was used", "isn't billed")
	csv := s.run("explain", "cus_c", "--csv").wants(exitOK).stdout
	if !regexp.MustCompile(`(?s),total,,,99,.*,difference,,written_off,'?-99,`).MatchString(csv) {
		t.Errorf("got:\n%s", csv)
	}
	s.run("usage", "audit").wants(exitOK)
}

func TestSettledItemsDontLookLikeWork(t *testing.T) {
	s := withOutboxOnly(t)
	for range 3 {
		s.enqueueFor(recently, "tokens", "1", "meter_unknown")
	}
	row := func(want string) {
		t.Helper()
		status := s.run("status", "--count").wants(exitOK).stdout
		if !strings.Contains(strings.ToLower(strings.Join(strings.Fields(status), " ")), want) {
			t.Errorf("want %q in:\n%s", want, status)
		}
	}
	row("quarantined oldest open stripe 0 0 0 0 0 0 3 –")
	s.confirm("a test", "abandon", "1").wants(exitOK)
	row("quarantined settled oldest open stripe 0 0 0 0 0 0 2 1 –")
	s.confirm("a test", "abandon", "2", "3").wants(exitOK)
	row("quarantined settled oldest open stripe 0 0 0 0 0 0 0 3 –")
}

func TestHintsWorkAsPrintedInSeveralDatabases(t *testing.T) {
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	c := withList(t, "eu", polled(eu), "us", polled(us))
	c.yes("pause", "stripe", "--database", "us", "--reason", "a move").wants(exitOK)
	hint := regexp.MustCompile("`weir ([^`]*resume[^`]*)`").FindStringSubmatch(c.run("status").stdout)
	if hint == nil {
		t.Fatal("the status has no hint")
	}
	c.yes("pause", "stripe", "--database", "eu", "--reason", "another move").wants(exitOK)
	c.yes(append(strings.Fields(hint[1]), "--reason", "it has moved")...).wants(exitOK, "database us is resumed")
	c.run("status", "--database", "eu").wants(exitOK, "another move", "weir --database eu resume stripe")

	for _, db := range []*pgtest.DB{eu, us} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
			VALUES ('acme', 'a', 'test', 'meter_unknown', '{"meter": "m", "customer": "cus_c", "value": "1"}')`)
	}
	c.run("queue").wants(exitOK, "weir --database eu re", "weir --database us re")
}
