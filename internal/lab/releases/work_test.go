package releases

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/process"
)

// site is a program with a database and a Stripe. It is used with the settings and command lines of a release.
type site struct {
	*testing.T
	build
	release        string
	db             *pgtest.DB
	stripe         *sandbox.Sandbox
	url            string // of stripe
	config, listen string
	hour           time.Time // of all usage
}

func newSite(t *testing.T, b build, release string) *site {
	s := &site{T: t, build: b, release: release, db: pgtest.New(t), hour: time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)}
	s.stripe = sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(s.stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.stripe.Close)
	listen, err := process.FreeAddress()
	must(t, err)
	more := "reconcile: {enabled: true, settle_delay: 1ms, interval: 1s, reads_per_hour: 36000}"
	if release != first {
		more = "reconcile: {enabled: true, grace: 1ms, interval: 1s, requests_per_hour: 36000}\nusage: {meters: {tokens: {}}}"
	}
	s.url, s.listen = server.URL, listen
	s.config = write(t, "weir.yaml", fmt.Sprintf("database: {url: %q}\nreplication: {slot: %s}\nhttp: {listen: %q}\nlanes: {stripe: {stripe: {key: sk_test_weir, url: %q}}}\n%s\n",
		s.db.URL(), s.db.Name(), listen, server.URL, more))
	return s
}

// weir runs a command that must do its work, with or without findings.
func (s *site) weir(args ...string) result {
	s.Helper()
	r := s.run(s.T, []string{"WEIR_CONFIG=" + s.config}, args...)
	if r.code != 0 && r.code != 3 {
		s.Fatalf("%s: weir %s: %+v", s.commit, strings.Join(args, " "), r)
	}
	return r
}

// preview runs a command without --yes, and returns its token, if it has one.
func (s *site) preview(args ...string) (token string) {
	s.Helper()
	var shown any
	text := s.weir(append(args, "--json")...).stdout
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&shown); err != nil {
		s.Fatalf("%s: weir %s: %v in %q", s.commit, strings.Join(args, " "), err, text)
	}
	object, _ := shown.(map[string]any)
	token, _ = object["token"].(string)
	return token
}

// confirm previews and confirms a command that takes --yes. by are the flags that say who acts and why.
func (s *site) confirm(line string, by ...string) {
	s.Helper()
	args := strings.Fields(line)
	token := s.preview(args...)
	switch {
	case s.release == first:
	case by == nil:
		args = append(args, "--token", token)
	default:
		args = []string{args[0], "--token", token}
	}
	s.weir(slices.Concat(args, by, []string{"--yes"})...)
}

func (s *site) payload(customer, more string) string {
	return fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": 5, "timestamp": %d%s}`, customer, s.hour.Unix(), more)
}

func (s *site) count(sql string) (n int) {
	s.Helper()
	must(s.T, s.db.Pool().QueryRow(s.Context(), sql).Scan(&n))
	return n
}

// work does what an operator does, and leaves items in most states. now is today's program.
func (s *site) work(now build) {
	run := func(lines ...string) {
		for _, line := range lines {
			s.weir(strings.Fields(line)...)
		}
	}
	run("migrate up", "slot create")
	var items string
	for id, held := range []string{1: "", 2: "", 3: "", 4: "", 5: "review", 6: "review", 7: "review"} {
		if id > 0 {
			items += fmt.Sprintf(`{"tenant_key": "t", "subject_ref": "%d", "mode": "test", "mapping_version": "1", "quarantine_reason": %q, "payload": %s}`+"\n",
				id, held, s.payload(fmt.Sprint("cus_", id), ""))
		}
	}
	s.weir("enqueue", write(s.T, "items.ndjson", items))
	s.db.Exec(s.T, `
UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_owner = 'w', lease_expires_at = now(), lease_token = 1, attempts = 1, first_attempt_at = now() WHERE id IN (3, 4);
UPDATE weir.deliveries SET state = 'uncertain', from_state = state, lease_owner = NULL, lease_expires_at = NULL, last_error = 'timeout' WHERE id IN (3, 4)`)
	surplus := url.Values{"event_name": {"tokens"}, "timestamp": {fmt.Sprint(s.hour.Unix())}, "payload[stripe_customer_id]": {"cus_2"}, "payload[value]": {"3"}}
	s.request("POST", s.url+"/v1/billing/meter_events", surplus.Encode())
	s.runRelay(now)

	run("reconcile --all", "reconcile --apply")
	by := []string{"--actor", "ada", "--reason", "looked into it"}
	s.confirm("requeue 5", by...)
	s.confirm("abandon 6", by...)
	s.confirm("recover 4 --as rejected", by...)
	if s.release == first {
		run("recover --apply --actor ada")
	} else {
		s.confirm("recover", by...)
		s.confirm("reconcile --acknowledge", by...)
	}
	s.confirm("gc")
	s.confirm("slot drop")
}

// runRelay runs a relay until it has confirmed one item and found the surplus. Meanwhile now must refuse to upgrade,
// unless the release's relays may keep running.
func (s *site) runRelay(now build) {
	r, err := process.Start(process.Options{Program: s.program, Config: s.config, Home: s.TempDir(), Listen: s.listen, Log: s.Output()})
	must(s.T, err)
	defer func() { must(s.T, r.Stop()) }()
	must(s.T, r.AwaitStreaming(s.Context()))
	pgtest.Eventually(s, 2*time.Minute, func() bool {
		return s.count(`SELECT count(*) FROM weir.deliveries, weir.drifts WHERE state = 'confirmed'`) > 0
	})
	pgtest.Eventually(s, 2*time.Minute, s.countsNoOpenItem)

	const versionSQL = `SELECT max(version_id) FROM weir.migrations`
	version := s.count(versionSQL)
	refused := now.run(s.T, []string{"WEIR_CONFIG=" + s.withNewNames()}, "migrate", "up")
	if refused.code != 1 || !strings.Contains(refused.stderr, "relays are running") || s.count(versionSQL) != version {
		s.Fatalf("migrate up beside a relay: %+v", refused)
	}
}

// countsNoOpenItem reports whether weir status has caught up with the table. It counts by the relay's last checkpoint, and
// has a field only for the states in which that has items.
func (s *site) countsNoOpenItem() bool {
	var status struct{ States map[string]map[string]int }
	must(s.T, json.Unmarshal([]byte(s.weir("status", "--json").stdout), &status))
	counts := status.States["stripe"]
	return counts["pending"] == 0 && counts["leased"] == 0
}

func (s *site) request(method, address, form string) string {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), method, address, strings.NewReader(form))
	must(s.T, err)
	if form != "" {
		req.Header = http.Header{"Authorization": {"Bearer sk_test_weir"}, "Content-Type": {"application/x-www-form-urlencoded"}}
	}
	response, err := http.DefaultClient.Do(req)
	must(s.T, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		s.Fatalf("%s %s: %s %s, %v", method, address, response.Status, body, err)
	}
	return string(body)
}
