package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	standard "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// guideRoles has the role for each comment with which a block of SQL in the guide begins.
var guideRoles = map[string]string{
	"-- As the administrator": "postgres",
	"-- As the owner":         "app_owner",
	"-- As the application":   "app",
	"-- As an operator":       "oncall",
}

// deployment follows the guide on a server of its own. Only addresses, paths and passwords are the test's.
type deployment struct {
	*shell
	local    *strings.Replacer
	latest   string   // the latest script that has ended
	output   string   // what it printed
	received sync.Map // the webhook's latest body for each path
}

// receive is the webhook of Going live. It checks each signature with the secret that the page has created.
func (d *deployment) receive(_ http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead {
		return
	}
	secret, err := standard.NewWebhook(strings.TrimSpace(textOf(d.dir + "/webhook-secret")))
	must(err)
	body, err := io.ReadAll(r.Body)
	must(err)
	if err := secret.Verify(body, r.Header); err != nil {
		d.t.Errorf("signature: %v", err)
	}
	d.received.Store(r.URL.Path, string(body))
}

func (d *deployment) checkTheMessage() {
	d.t.Helper()
	if got, _ := d.received.Load("/events"); got != `{"order": 17}` {
		d.t.Errorf("the webhook has received %v", got)
	}
}

// goingLive returns the blocks of a section of Going live.
func goingLive(t *testing.T, heading string) []block {
	return blocks(t, repository+"/docs/guide/4-going-live.md", heading)
}

// furtherUse returns the blocks of a section of the page that changes those steps.
func furtherUse(t *testing.T, heading string) []block {
	return blocks(t, repository+"/docs/operate/further-uses.md", heading)
}

// newDeployment begins the rehearsal of Going live: it has the application's database and roles, a webhook, and a
// sandbox, which also gets the further meters.
func newDeployment(t *testing.T, meters ...string) *deployment {
	cluster := pgtest.Cluster(t, postgres.Options{})
	server, err := url.Parse(cluster.URL("postgres"))
	must(err)
	stripe := "127.0.0.1:" + freePort(t)
	first := "127.0.0.1:" + freePort(t)
	second := "127.0.0.1:" + freePort(t)
	d := &deployment{shell: newShell(t)}
	webhook := httptest.NewServer(http.HandlerFunc(d.receive))
	t.Cleanup(webhook.Close)
	d.local = strings.NewReplacer(
		"db.internal", server.Host,
		"sslmode=verify-full", "sslmode=disable",
		"/etc/weir", d.dir,
		"$HOME", d.dir,
		"PASSWORD '…'", "PASSWORD 'of-the-guide'",
		"# url: http://127.0.0.1:12111", "url: http://"+stripe,
		"https://hooks.internal", webhook.URL,
		"10.0.0.0/8", "127.0.0.1/32",
		"0.0.0.0:9464", first,
		"127.0.0.1:9464", first,
		"relay-1.internal:9464", first,
		"0.0.0.0:9474", second,
		"relay-2.internal:9464", second,
		"127.0.0.1:9090", "127.0.0.1:"+freePort(t),
		"scrape_interval: 15s", "scrape_interval: 1s",
		"'TIME'", time.Now().UTC().Format("'"+time.RFC3339+"'"),
		"cus_Qa81", "cus_Q1", // the sandbox's only subscriber
	)
	saved(d.dir, "stripe-key", "sk_live_weir")
	d.env = append(d.env, "PGPASSFILE="+saved(d.dir, "pgpass", cluster.PasswordLine()+"*:*:*:*:of-the-guide\n"))
	database, sandbox, _ := strings.Cut(goingLive(t, "## To rehearse on one machine")[0].text, "weir sandbox")
	d.run(database)
	for _, meter := range meters {
		sandbox = " --meter " + meter + sandbox
	}
	said := d.untilTheEnd("exec weir sandbox --listen " + stripe + strings.TrimSuffix(sandbox, " &\n"))
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(said.String(), stripe) })
	return d
}

func (d *deployment) run(script string) {
	d.t.Helper()
	d.latest = script
	d.output = d.paste("set -e\n" + d.local.Replace(script))
	if d.t.Failed() {
		d.t.FailNow()
	}
}

func (d *deployment) sql(role, statements string) {
	d.t.Helper()
	d.run("psql -XqAt -v ON_ERROR_STOP=1 postgres://" + role + "@db.internal/app <<'SQL'\n" + statements + "\nSQL\n")
}

// prints repeats the latest script until its output has all parts of the sample, between which … stands.
func (d *deployment) prints(sample string) {
	d.t.Helper()
	defer func() {
		if d.t.Failed() {
			d.t.Logf("%s\nprints:\n%s\nwant:\n%s", d.latest, d.output, sample)
		}
	}()
	for part := range strings.SplitSeq(sample, "…") {
		pgtest.Eventually(d.t, time.Minute, func() bool {
			if strings.Contains(d.output, strings.TrimSpace(part)) {
				return true
			}
			d.run(d.latest)
			return false
		})
	}
}

func (d *deployment) follow(steps ...block) {
	d.t.Helper()
	for _, step := range steps {
		first, _, _ := strings.Cut(step.text, "\n")
		switch {
		case step.language == "yaml":
			saved(d.dir, "weir.yaml", d.local.Replace(step.text))
		case step.language == "text":
			d.prints(step.text)
		case step.language == "sql":
			if guideRoles[first] == "" {
				d.t.Fatalf("the guide names no role for:\n%s", step.text)
			}
			d.sql(guideRoles[first], step.text)
		case strings.HasPrefix(first, "weir run ") && strings.HasSuffix(first, " &"):
			for line := range strings.Lines(step.text) {
				d.serve("exec " + d.local.Replace(strings.TrimSuffix(line, " &\n")))
			}
		case strings.HasPrefix(first, "export "):
			for line := range strings.Lines(step.text) {
				d.env = append(d.env, d.local.Replace(strings.Fields(line)[1]))
			}
		default:
			d.run(step.text)
		}
	}
}

// becomeOperator takes the relays' secret files from all later commands, and gives them a key of their own. The files
// are missing rather than forbidden, since tests may run as root.
func (d *deployment) becomeOperator() {
	d.t.Helper()
	saved(d.dir, "weir.yaml", strings.ReplaceAll(textOf(d.dir+"/weir.yaml"), d.dir, d.dir+"/elsewhere"))
	saved(d.dir, ".stripe-key", "sk_live_weir")

	const operator = " --database-url postgres://oncall@db.internal/app"
	d.run("weir doctor" + operator)
	d.prints("note  replication: wasn't tried … note  lane stripe: wasn't tried")
	d.run("! weir invoices" + operator)
	d.prints("WEIR_STRIPE_KEY_FILE=")
	d.run("! weir doctor --database-url postgres://weir_relay@db.internal/app")
	d.prints("fail  replication … fail  lane stripe")
}

// wayIn is one of the choices that Going live offers.
type wayIn int

const (
	byRawUsage wayIn = iota
	byTokensOfModels
	byFollowedTable
	byOwnItems
)

// goLive follows the numbered steps of Going live, up to the first usage at the sandbox. The ways of raw usage
// come with the webhook, and its first message.
func goLive(t *testing.T, way wayIn) *deployment {
	var meters []string
	if way == byTokensOfModels {
		meters = []string{"large_input", "large_output", "large_cached", "small_input", "small_output", "small_cached"}
	}
	d := newDeployment(t, meters...)
	d.follow(goingLive(t, "## 1. Prepare Postgres")...)
	d.follow(goingLive(t, "## 2. Create the roles")...)

	settings := goingLive(t, "## 3. Write the settings")
	firstEvent := goingLive(t, "## 7. See the first event arrive")
	rawUsage := furtherUse(t, "## Raw usage")
	webhook := furtherUse(t, "## A webhook")
	withoutUsage, _, _ := strings.Cut(settings[0].text, "usage:\n")
	lanes := withoutUsage + strings.TrimPrefix(webhook[0].text, "lanes:\n")
	file := lanes + rawUsage[0].text
	event := rawUsage[2].text
	switch way {
	case byRawUsage:
		d.follow(rawUsage[1])
	case byTokensOfModels:
		d.follow(rawUsage[1])
		page := blocks(t, repository+"/docs/billing/application.md", "")
		file = strings.Replace(file, "usage:\n  meters:\n", page[0].text, 1)
		event += page[1].text + page[1].text
	case byFollowedTable:
		file = lanes + furtherUse(t, "## A followed table")[0].text
		event = blocks(t, repository+usageWaysIn, "## A followed table")[0].text
		d.sql("app_owner", textOf(repository+"/examples/saas/schema.sql")+"GRANT ALL ON requests, requests_id_seq TO app")
	case byOwnItems:
		file = settings[0].text
		event = firstEvent[0].text + firstEvent[0].text
	}
	d.follow(block{"yaml", file}, webhook[1])
	d.follow(settings[1:]...)
	d.follow(goingLive(t, "## 4. Install the schema")...)
	d.follow(goingLive(t, "## 5. Prepare Stripe")...)
	d.follow(goingLive(t, "## 6. Start the relays")...)
	d.follow(goingLive(t, "## To rehearse on one machine")[1])

	d.sql("app", event)
	d.sql("app", `SELECT weir.receive('billing', 'first message', sha256('{}'))`)
	d.becomeOperator()
	d.follow(firstEvent[1:]...)
	if way != byOwnItems {
		d.follow(webhook[2:]...)
		d.checkTheMessage()
	}
	return d
}

// startPrometheus follows the last step of Going live.
func (d *deployment) startPrometheus() {
	if _, err := exec.LookPath("prometheus"); err != nil {
		d.t.Skip("the last step needs Prometheus")
	}
	steps := goingLive(d.t, "## 8. Set up Prometheus")
	saved(d.dir, "alerts.yml", textOf(repository+"/deploy/prometheus/alerts.yml"))
	saved(d.dir, "prometheus.yml", d.local.Replace(steps[0].text))
	said := d.untilTheEnd(d.local.Replace("exec prometheus --config.file prometheus.yml " +
		"--storage.tsdb.path data --web.listen-address 127.0.0.1:9090"))
	pgtest.Eventually(d.t, time.Minute, func() bool { return strings.Contains(said.String(), "Server is ready") })
	d.follow(steps[1:]...)
}

// Going live works for each way in. TestGuideInProduction has raw usage.
func TestGoingLive(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	t.Run("tokens of several models", func(t *testing.T) {
		t.Parallel()
		d := goLive(t, byTokensOfModels) // records the batch twice
		d.sql("oncall", `SELECT payload->>'customer', payload->>'meter', sum((payload->>'value')::numeric)
			FROM weir.items WHERE state IN ('accepted', 'confirmed') GROUP BY 1, 2`)
		d.prints("cus_Q1|large_input|1200 … cus_Q1|small_input|534")
	})
	t.Run("a followed table", func(t *testing.T) {
		t.Parallel()
		goLive(t, byFollowedTable)
	})
	t.Run("an outbox row for each event", func(t *testing.T) {
		t.Parallel()
		goLive(t, byOwnItems).startPrometheus()
	})
}

// From Going live on, the guide's commands work in the roles that it names, and its checks print what it shows.
func TestGuideInProduction(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	docs := repository + "/docs/"
	d := goLive(t, byRawUsage)
	d.follow(furtherUse(t, "## Switch to live mode")...)

	secondCustomer := blocks(t, docs+"billing/customers.md", "")[0]
	d.follow(secondCustomer)
	for _, page := range []string{"billing/recording.md", "billing/customers.md"} {
		for _, step := range blocks(t, docs+page, "") {
			if strings.HasPrefix(step.text, "-- As ") && step != secondCustomer {
				d.follow(step)
			}
		}
	}
	for _, step := range blocks(t, docs+"guide/5-watching.md", "") {
		if step.language == "sh" {
			d.follow(step)
		}
	}

	for _, command := range pastable(blocks(t, docs+"guide/6-fixing.md", "## Refund one event")[0].text) {
		d.run(command)
	}
	d.run(pastable(d.output)[0])
	d.run("weir usage flush --tenant acme")
	d.sql("oncall", `SELECT 'billed', sum((payload->>'value')::numeric) FROM weir.items
		WHERE tenant_key = 'acme' AND payload->>'customer' = 'cus_Qa81' AND state IN ('accepted', 'confirmed')`)
	d.prints("billed|1734")

	for _, command := range pastable(blocks(t, docs+"guide/6-fixing.md", "## Put a tenant on hold")[0].text) {
		d.run(command)
		confirmation := pastable(d.output)
		if len(confirmation) != 1 {
			t.Fatalf("%s: want one command that confirms it in:\n%s", command, d.output)
		}
		d.run(confirmation[0])
	}

	gauges := blocks(t, docs+"guide/5-watching.md", "## Lag and states")
	d.follow(gauges[0])
	d.prints(regexp.MustCompile(` \S+\n`).ReplaceAllString(gauges[1].text, "…")) // the series, whatever their values
}
