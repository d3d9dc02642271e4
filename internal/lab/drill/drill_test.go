package drill

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/runbook"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const (
	// firesWithin leaves room for the wait that shortening takes from a page: with that, it comes within ten minutes.
	firesWithin = 8 * time.Minute
	endsWithin  = 5 * time.Minute
)

// incident is something that goes wrong. play causes it, and returns once it has applied the fix.
type incident struct {
	name   string
	play   func(*deployment)
	alerts []string // all that fire: WeirPage and WeirTicket by their codes' families, the others by their names
}

// incidents are in one list for each deployment.
var incidents = map[string][]incident{
	"deploy": {
		{"a billed column is renamed", renamedColumn, []string{"tables"}},
		{"one of two relays is gone", relayGone, []string{"WeirRelayDown"}},
	},
	"triggers": {
		{"the triggers are disabled", disabledTriggers, []string{"tables"}},
		{"a forgotten session has locked the items", lockedTable, []string{"trouble"}},
	},
	"queue": {
		{"three tenants have usage set aside", usageSetAside, []string{"tables"}},
	},
	"stripe": {
		{"the key expires", expiredKey, []string{"delayed"}},
		{"Stripe answers 503", stripeDown, []string{"delayed"}},
	},
	"roles": {
		{"the relays lose all their tables", lostGrants, []string{"trouble"}},
		{"the relays may not log in", refusedLogin, []string{"WeirDatabaseDown"}},
	},
	"postgres": {
		{"Postgres is down", postgresDown, []string{"WeirDatabaseDown"}},
		{"an operator runs doctor, also while the relays lack a privilege", operatorsDoctor, []string{"trouble"}},
	},
}

func TestDrill(t *testing.T) {
	if os.Getenv("WEIR_TEST_DRILL") == "" {
		t.Skip("takes about ten minutes: run make drill")
	}
	if _, err := postgres.FindPooler(); err != nil {
		t.Fatal(err)
	}
	program := buildProgram(t)
	var all sync.WaitGroup // t.Parallel would run only one for each core
	for name, list := range incidents {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				d := deploy(t, program)
				d.suffer(incident{name: "two relays start for the first time", play: firstStart})
				for _, in := range list {
					d.suffer(in)
				}
			})
		})
	}
	all.Wait()
}

func buildProgram(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "weir")
	if out, err := exec.Command("go", "build", "-o", program, "../loopback/weir").CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	return program
}

func (d *deployment) suffer(in incident) {
	d.t.Log("incident:", in.name)
	d.began = time.Now()
	defer func() {
		for i := range d.relays {
			log := d.log(i)
			d.t.Logf("the log of relay %d:\n%s", i, log)
			d.logStart[i] += len(log)
		}
	}()
	in.play(d)
	d.awaitCalm()
	d.awaitBill()
	d.checkFired(in.alerts...)
	d.checkNoRepeats()
	d.succeeds(operator, "doctor")
}

// runbookCommand returns the arguments of the command in a section of the runbook that begins with some words, with its
// placeholders filled in.
func (d *deployment) runbookCommand(section, begins string, fill ...string) []string {
	d.t.Helper()
	sections, err := runbook.Sections(repository)
	d.must(err)
	found := regexp.MustCompile("`weir (" + begins + "[^`]*)`").FindStringSubmatch(sections[section].Text)
	if found == nil {
		d.t.Fatalf("the runbook's %s lacks the command weir %s", section, begins)
	}
	return strings.Fields(strings.NewReplacer(fill...).Replace(found[1]))
}

// awaitNeed waits until weir status tells an operator that a problem needs them.
func (d *deployment) awaitNeed(code string) {
	d.t.Helper()
	d.await(time.Minute, func() error {
		var status struct {
			Needs []struct{ Code, Level, Text, Cause, Fix string }
		}
		d.must(json.Unmarshal([]byte(d.succeeds(operator, "status", "--json")), &status))
		for _, p := range status.Needs {
			if p.Code == code && p.Level != "" {
				d.t.Log("status:", p.Text, p.Cause, p.Fix)
				return nil
			}
		}
		return fmt.Errorf("want %s among %v", code, status.Needs)
	})
}

// doctorFails returns what an operator's weir doctor says in its failures of one check. There must be some.
func (d *deployment) doctorFails(check string) (what string) {
	d.t.Helper()
	out, _ := d.weir(operator, "doctor", "--json")
	var findings []struct{ Check, Level, What string }
	d.must(json.Unmarshal([]byte(out), &findings))
	for _, f := range findings {
		if f.Check == check && f.Level == "fail" {
			what += f.What
		}
	}
	if what == "" {
		d.t.Errorf("the check %s doesn't fail: %s", check, out)
	}
	return what
}

var confirmation = regexp.MustCompile(`\n  weir ([^\n]* --reason) `)

// settle has the operator bill usage that is set aside: the preview, and then the command that it prints.
func (d *deployment) settle(why string) {
	d.t.Helper()
	d.awaitNeed("tables." + why)
	preview, err := d.weir(operator, d.runbookCommand("tables", "usage settle", "TABLE", "messages", "REASON", why)...)
	found := confirmation.FindStringSubmatch(preview)
	if found == nil {
		d.t.Fatalf("the preview has no command: %v\n%s", err, preview)
	}
	d.succeeds(operator, append(strings.Fields(found[1]), "the usage is real")...)
}

// awaitLogged waits until each relay's log has a message exactly once.
func (d *deployment) awaitLogged(message string) {
	d.t.Helper()
	d.await(endsWithin, func() error {
		for i := range d.relays {
			if n := strings.Count(d.log(i), message); n != 1 {
				return fmt.Errorf("relay %d has logged %q %d times", i, message, n)
			}
		}
		return nil
	})
}

var (
	endASession = regexp.MustCompile(`(?i)\bend that|\bends it|pg_terminate_backend`)
	complaint   = regexp.MustCompile(`level=(WARN|ERROR).*`)
)

var partsProblem = regexp.MustCompile(`level=(?:WARN|ERROR).* problem="?([a-z_.]+)`)

// checkNoRepeats checks that no health check has logged a problem after a part of its relay had.
func (d *deployment) checkNoRepeats() {
	for i := range d.relays {
		log := d.log(i)
		for _, at := range partsProblem.FindAllStringSubmatchIndex(log, -1) {
			code := log[at[2]:at[3]]
			if strings.Contains(log[at[1]:], `"problem found" code=`+code) {
				d.t.Errorf("relay %d has logged %s twice", i, code)
			}
		}
	}
}

func firstStart(d *deployment) {
	d.use()
	d.startRelay(0)
	d.startRelay(1)
	d.awaitLogged(`"counting usage"`)
	d.startPrometheus()
	d.use()
	d.awaitBill()
	if endASession.MatchString(d.log(0) + d.log(1)) {
		d.t.Error("a relay advises to end a session")
	}
}

func renamedColumn(d *deployment) {
	d.exec(owner, `ALTER TABLE messages RENAME tokens TO total_tokens`)
	d.column = "total_tokens"
	d.use()
	d.awaitAlert("WeirPage", "page", "tables.unreadable")
	d.awaitNeed("tables.unreadable")
	d.writeSettings()
	d.succeeds(owner, d.runbookCommand("tables", "migrate up")...)
}

func disabledTriggers(d *deployment) {
	d.exec(owner, `ALTER TABLE messages DISABLE TRIGGER USER`)
	d.use()
	d.awaitAlert("WeirPage", "page", "tables.unrecorded")
	d.awaitNeed("tables.unrecorded")
	d.succeeds(owner, d.runbookCommand("tables", "migrate up")...)
	d.settle("missed")
}

func usageSetAside(d *deployment) {
	d.execAt(d.server.URL("app"), `SET session_replication_role = replica`,
		`INSERT INTO messages (customer, tokens) VALUES ('cus_1', 29), ('cus_2', 36), ('cus_3', 41)`)
	d.awaitAlert("WeirTicket", "ticket", "tables.loaded")
	d.settle("loaded")
}

func relayGone(d *deployment) {
	const alert = "WeirRelayDown"
	d.must(d.relays[0].Kill())
	d.use()
	d.awaitAlert(alert, "ticket", d.listen[0])
	d.awaitBill()
	d.await(firesWithin, func() error { return d.query(`weir_problems{severity!="note"}`, "code", "stopped.one_relay") })
	d.awaitNeed("stopped.one_relay")
	d.startRelay(0)
}

// expiredKey stops the relay that sends. The other one stands by, and so never meets the refusal.
func expiredKey(d *deployment) {
	d.keyExpired.Store(true)
	d.use()
	d.awaitAlert("WeirPage", "page", "delayed.cant_send, in the lane stripe")
	d.doctorFails("lane stripe")
	d.write(keyName(0), newKey)
	d.write(keyName(1), newKey)
	d.awaitLogged("has changed, and is in use") // the manual says that the old key may be revoked then
	d.awaitBill()
	for _, message := range []string{"lane can't send", "lane sends again"} {
		if n := strings.Count(d.log(0)+d.log(1), message); n != 1 {
			d.t.Errorf("the relays have logged %q %d times", message, n)
		}
	}
}

func stripeDown(d *deployment) {
	_, err := d.stripe.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Status, Status: 503}})
	d.must(err)
	d.use()
	d.awaitAlert("WeirPage", "page", "delayed.cant_send, in the lane stripe")
	d.awaitNeed("delayed.cant_send")
	d.stripe.ClearFaults()
}

func postgresDown(d *deployment) {
	const alert = "WeirDatabaseDown"
	d.use()
	d.must(d.server.Crash())
	d.awaitAlert(alert, "page", "Postgres")
	d.doctorFails("database")
	d.await(firesWithin, func() error { return d.query(`weir_usage_lag_seconds > 90`, "instance", d.listen[:]...) })
	d.awaitAlert(alert, "page", "Postgres") // still alone, although all else has failed by now
	d.must(d.server.Restart(d.t.Context()))
	d.awaitLogged("reaches Postgres again")
	for i := range d.relays {
		if lines := complaint.FindAllString(d.log(i), -1); len(lines) != 1 {
			d.t.Errorf("want one complaint of relay %d, got %q", i, lines)
		}
	}
}

func operatorsDoctor(d *deployment) {
	if said := d.succeeds(operator, "doctor"); strings.Contains("\n"+said, "\nwarn ") {
		d.t.Errorf("all is well, but doctor says:\n%s", said)
	}
	d.exec(owner, `REVOKE UPDATE ON weir.deliveries FROM weir_relay`)
	d.use()
	d.awaitAlert("WeirPage", "page", "trouble.")
	if what := d.doctorFails("privileges"); !strings.HasSuffix(what, "weir_relay lacks weir.deliveries UPDATE") {
		d.t.Errorf("doctor says: %s", what)
	}
	d.succeeds(owner, d.runbookCommand("trouble", "migrate roles")...)
}

func lostGrants(d *deployment) {
	d.exec(owner, `REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM weir_relay`)
	d.use()
	d.awaitAlert("WeirPage", "page", "trouble.")
	d.awaitNeed("trouble.privileges")
	d.doctorFails("privileges")
	d.succeeds(owner, d.runbookCommand("trouble", "migrate roles")...)
}

func refusedLogin(d *deployment) {
	const alert = "WeirDatabaseDown"
	d.execAt(d.server.URL("app"), `ALTER ROLE weir_relay NOLOGIN`,
		`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'weir_relay'`)
	d.use()
	d.awaitAlert(alert, "page", "login")
	said, _ := d.weir(operator, d.runbookCommand(alert, "doctor")...)
	const fix = `ALTER ROLE "weir_relay" LOGIN`
	if !strings.Contains(said, fix) || strings.Contains(said, "permission denied") {
		d.t.Errorf("doctor says:\n%s", said)
	}
	d.exec(owner, fix)
}

func lockedTable(d *deployment) {
	session, err := pgx.Connect(d.t.Context(), d.url(owner))
	d.must(err)
	defer session.Close(d.t.Context())
	_, err = session.Exec(d.t.Context(), `BEGIN; LOCK TABLE weir.deliveries`)
	d.must(err)
	d.use()
	d.awaitAlert("WeirPage", "page", "trouble.")
	said, _ := d.weir(operator, d.runbookCommand("trouble", "doctor")...)
	fix := fmt.Sprintf("SELECT pg_terminate_backend(%d)", session.PgConn().PID())
	if !strings.Contains(said, fix) {
		d.t.Errorf("doctor doesn't name the session:\n%s", said)
	}
	d.exec(owner, fix)
}
