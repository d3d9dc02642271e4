package releases

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/process"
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
	seen           []string  // exit codes, JSON fields with their types, and metrics with their labels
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

// note runs a command with --json, and notes its exit code and its fields under a name. It returns the token, if any.
func (s *site) note(name string, args ...string) (token string) {
	s.Helper()
	r := s.weir(append(args, "--json")...)
	s.seen = append(s.seen, fmt.Sprintf("%s exit %d", name, r.code))
	object, _ := s.noteJSON(name, r.stdout).(map[string]any)
	token, _ = object["token"].(string)
	return token
}

func (s *site) noteJSON(name, text string) (v any) {
	s.Helper()
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&v); err != nil {
		s.Fatalf("%s: %s: %v in %q", s.commit, name, err, text)
	}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case nil:
			return
		case map[string]any:
			for key, member := range v {
				walk(path+"."+key, member)
			}
		case []any:
			for _, element := range v {
				walk(path+"[]", element)
			}
		}
		s.seen = append(s.seen, fmt.Sprintf("%s %s", path, strings.TrimSuffix(fmt.Sprintf("%T", v), "interface {}")))
	}
	walk(name+" ", v)
	return v
}

// confirm notes the preview and the result of a command that takes --yes. by are the flags that say who acts and why.
func (s *site) confirm(line string, by ...string) {
	s.Helper()
	args := strings.Fields(line)
	token := s.note(line, args...)
	switch {
	case s.release == first:
	case by == nil:
		args = append(args, "--token", token)
	default:
		args = []string{args[0], "--token", token}
	}
	s.note(line+" --yes", slices.Concat(args, by, []string{"--yes"})...)
}

func (s *site) payload(customer, more string) string {
	return fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": 5, "timestamp": %d%s}`, customer, s.hour.Unix(), more)
}

func (s *site) count(sql string) (n int) {
	s.Helper()
	must(s.T, s.db.Pool().QueryRow(s.Context(), sql).Scan(&n))
	return n
}

// work does what an operator does, and leaves items in most states. It waits for the relay to show what is in want.
func (s *site) work(want []string) {
	read := func(lines ...string) {
		for _, line := range lines {
			s.note(line, strings.Fields(line)...)
		}
	}
	read("version", "config check", "config show", "migrate up", "migrate status", "slot create")
	var items string
	for id, held := range []string{1: "", 2: "", 3: "", 4: "", 5: "review", 6: "review", 7: "review"} {
		if id > 0 {
			items += fmt.Sprintf(`{"tenant_key": "t", "subject_ref": "%d", "mode": "test", "mapping_version": "1", "quarantine_reason": %q, "payload": %s}`+"\n",
				id, held, s.payload(fmt.Sprint("cus_", id), ""))
		}
	}
	s.note("enqueue", "enqueue", write(s.T, "items.ndjson", items))
	s.db.Exec(s.T, `
UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_owner = 'w', lease_expires_at = now(), lease_token = 1, attempts = 1, first_attempt_at = now() WHERE id IN (3, 4);
UPDATE weir.deliveries SET state = 'uncertain', from_state = state, lease_owner = NULL, lease_expires_at = NULL, last_error = 'timeout' WHERE id IN (3, 4)`)
	surplus := url.Values{"event_name": {"tokens"}, "timestamp": {fmt.Sprint(s.hour.Unix())}, "payload[stripe_customer_id]": {"cus_2"}, "payload[value]": {"3"}}
	s.request("POST", s.url+"/v1/billing/meter_events", surplus.Encode())
	s.watch(want)
	s.failPeriods()

	read("doctor", "list", "reconcile --all", "reconcile --apply")
	by := []string{"--actor", "ada", "--reason", "looked into it"}
	s.confirm("requeue 5", by...)
	s.confirm("abandon 6", by...)
	s.confirm("recover 4 --as rejected", by...)
	if s.release == first {
		read("recover", "recover --apply --actor ada", "reconcile --customer cus_2 --reads 5", "status --exact", "list --oldest --abandoned", "gc --accepted --span 9")
	} else {
		s.confirm("recover", by...)
		s.confirm("reconcile --acknowledge", by...)
		read("queue", "retention", "reconcile list --resolved", "usage status", "usage audit", "mend", "adopt", "subscriptions", "top")
		s.note("operations", "operations")
	}
	read("show 6", "migrate down")
	s.confirm("gc")
	s.confirm("slot drop")
}

var (
	series     = regexp.MustCompile(`(?m)^(weir_\w+)(\{.*\})? `)
	labelValue = regexp.MustCompile(`="(?:[^"\\]|\\.)*"`)
)

// watch runs a relay until it has confirmed one item and found the surplus, and notes what it serves.
func (s *site) watch(want []string) {
	r, err := process.Start(process.Options{Program: s.program, Config: s.config, Home: s.TempDir(), Listen: s.listen, Log: s.Output()})
	must(s.T, err)
	defer func() { must(s.T, r.Stop()) }()
	must(s.T, r.AwaitStreaming(s.Context()))
	pgtest.Eventually(s, 2*time.Minute, func() bool {
		return s.count(`SELECT count(*) FROM weir.deliveries, weir.drifts WHERE state = 'confirmed'`) > 0
	})
	pgtest.Eventually(s, 2*time.Minute, s.countsNoOpenItem)
	s.noteJSON("/audit", s.request("POST", "http://"+s.listen+"/audit", ""))
	s.note("healthcheck", "healthcheck")
	s.note("slot status", "slot", "status")
	live := regexp.MustCompile(`^(/status|/metrics|status) [^-]`)
	want = slices.DeleteFunc(slices.Clone(want), func(name string) bool { return !live.MatchString(name) })
	want = missing(want, allowedBreaks(s.T, s.release+" output "))
	deadline := time.Now().Add(30 * time.Second) // whatever is missing by then is reported as a break
	must(s.T, r.Await(s.Context(), func() (bool, error) {
		s.note("status", "status")
		s.noteJSON("/status", s.request("GET", "http://"+s.listen+"/status", ""))
		for _, m := range series.FindAllStringSubmatch(s.request("GET", "http://"+s.listen+"/metrics", ""), -1) {
			s.seen = append(s.seen, "/metrics "+m[1]+labelValue.ReplaceAllString(m[2], ""))
		}
		s.seen = missing(s.seen, nil)
		return len(missing(want, s.seen)) == 0 || time.Now().After(deadline), nil
	}))
}

// countsNoOpenItem reports whether weir status has caught up with the table. It counts by the relay's last checkpoint, and
// has a field only for the states in which that has items.
func (s *site) countsNoOpenItem() bool {
	var status struct{ States map[string]map[string]int }
	must(s.T, json.Unmarshal([]byte(s.weir("status", "--json").stdout), &status))
	counts := status.States["stripe"]
	return counts["pending"] == 0 && counts["leased"] == 0
}

// failPeriods records that the latest round of billing periods has failed, so that commands show this problem's fields in
// every run. Releases up to 0.5.0 record such a failure by chance, if their relay is stopped during a round.
func (s *site) failPeriods() {
	if s.release == first || s.release == second {
		return
	}
	s.db.Exec(s.T, `
INSERT INTO weir.audits AS a (kind, at, next_at, result)
VALUES ('periods/stripe', now(), now(), json_build_object('error', 'the provider is down', 'failing', now()))
    ON CONFLICT (kind) DO UPDATE
   SET at = now(), result = (coalesce(a.result::jsonb, '{}') || excluded.result::jsonb)::json`)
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
