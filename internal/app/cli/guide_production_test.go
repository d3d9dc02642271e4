package cli

import (
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/postgres"
)

// guideRoles has the role for each comment with which a block of SQL in the guide begins.
var guideRoles = map[string]string{
	"-- As the administrator": "postgres",
	"-- As the application":   "app",
	"-- As an operator":       "oncall",
}

// deployment follows the guide on a server of its own. Only addresses, paths and passwords are the test's.
type deployment struct {
	*shell
	local  *strings.Replacer
	latest string // the latest script that has ended
	output string // what it printed
}

// newDeployment returns the tutorial's application without weir, and a sandbox for Stripe.
func newDeployment(t *testing.T) *deployment {
	cluster := pgtest.Cluster(t, postgres.Options{})
	server, err := url.Parse(cluster.URL("postgres"))
	must(err)
	stripe := "127.0.0.1:" + freePort(t)
	metrics := "127.0.0.1:" + freePort(t)
	d := &deployment{shell: newShell(t, "WEIR_STRIPE_URL=http://"+stripe)}
	d.local = strings.NewReplacer(
		"db.internal", server.Host,
		"sslmode=verify-full", "sslmode=disable",
		"/etc/weir", d.dir,
		"$HOME", d.dir,
		"PASSWORD '…'", "PASSWORD 'of-the-guide'",
		"0.0.0.0:9464", metrics,
		"127.0.0.1:9464", metrics,
	)
	saved(d.dir, "stripe-key", "sk_live_weir")
	d.env = append(d.env, "PGPASSFILE="+saved(d.dir, "pgpass", cluster.PasswordLine()+"*:*:*:*:of-the-guide\n"))
	d.run("psql postgres://postgres@db.internal/postgres -c 'CREATE DATABASE app'")
	d.sql("postgres", `CREATE ROLE app_owner LOGIN PASSWORD '…'; CREATE ROLE app LOGIN PASSWORD '…';
		GRANT CREATE ON SCHEMA public TO app_owner`)
	d.sql("app_owner", tutorial(t)[0].text+`GRANT ALL ON requests, requests_id_seq TO app`)
	said := d.untilTheEnd("exec weir sandbox --listen " + stripe +
		" --subscribe cus_Q1,cus_Qa81 --meter input_tokens --meter output_tokens --meter tokens")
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
		case step.text == "weir run &\n":
			d.serve("exec weir run")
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

// From Going live on, the guide's commands work in the roles that it names, and its checks print what it shows.
func TestGuideInProduction(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	guide := repository + "/docs/start/"
	goingLive := guide + "6-going-live.md"
	d := newDeployment(t)
	secondCustomer := blocks(t, guide+"4-customers.md", "")[0]
	for _, heading := range regexp.MustCompile(`(?m)^## \d\. .*`).FindAllString(textOf(goingLive), -1) {
		if strings.Contains(heading, "Start the relays") {
			d.follow(secondCustomer) // weir doctor fails for a subscriber without a tenant
		}
		if strings.Contains(heading, "first usage") {
			d.sql("app", blocks(t, guide+"1-tutorial.md", "## 2. Send usage")[0].text)
			d.becomeOperator()
		}
		d.follow(blocks(t, goingLive, heading)...)
	}
	d.follow(blocks(t, goingLive, "## Switch to live mode")...)

	for _, page := range []string{"3-recording.md", "4-customers.md"} {
		for _, step := range blocks(t, guide+page, "") {
			if strings.HasPrefix(step.text, "-- As ") && step != secondCustomer {
				d.follow(step)
			}
		}
	}
	for _, step := range blocks(t, guide+"7-watching.md", "") {
		if step.language == "sh" {
			d.follow(step)
		}
	}

	correction := blocks(t, guide+"8-fixing.md", "## A quantity was wrong")
	d.follow(correction[0])
	at, _, _ := strings.Cut(d.output, "|")
	correction[1].text = strings.Replace(correction[1].text, "2026-03-01 14:03:07+00", at, 1)
	d.follow(correction[1])
	d.run("weir usage flush --tenant acme")
	d.sql("oncall", `SELECT 'billed', sum((payload->>'value')::numeric) FROM weir.items
		WHERE payload->>'customer' = 'cus_Qa81' AND state IN ('accepted', 'confirmed')`)
	d.prints("billed|1734")

	for _, command := range pastable(blocks(t, guide+"8-fixing.md", "## Hold a tenant")[0].text) {
		d.run(command)
		confirmation := pastable(d.output)
		if len(confirmation) != 1 {
			t.Fatalf("%s: want one command that confirms it in:\n%s", command, d.output)
		}
		d.run(confirmation[0])
	}

	gauges := blocks(t, repository+"/docs/operate/monitoring.md", "## Lag and states")
	d.follow(gauges[0])
	d.prints(regexp.MustCompile(` \S+\n`).ReplaceAllString(gauges[1].text, "…")) // the series, whatever their values
}
