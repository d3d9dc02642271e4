package drill

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const rawUsageSettings = `
home: production
lanes:
  stripe:
    stripe: {key_file: %q, url: %q}
usage:
  meters:
    tokens: {every: 30s}
`

// The dashboard's first screen tells a good day from each bad one, and doesn't count an item once for each relay.
func TestDashboardsFirstScreen(t *testing.T) {
	pgtest.Long(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("needs prometheus: apt-get install prometheus")
	}
	d := &deployment{t: t, program: buildProgram(t), dir: t.TempDir()}
	d.startStripe()
	d.write(keyName(0), oldKey)
	d.write(keyName(1), oldKey)
	d.write("weir.yaml", fmt.Sprintf(rawUsageSettings, d.path(keyName(0)), d.stripeURL))
	d.install(eventsSQL)
	d.succeeds(relayRole, "usage", "meters", "--apply")
	d.startRelay(0)
	d.startRelay(1)
	d.startPrometheus()
	record := func() {
		const sql = `INSERT INTO weir.usage (tenant_key, meter, value) SELECT 'cus_' || i, 'tokens', 5 FROM generate_series(1, %d) i`
		d.exec(application, fmt.Sprintf(sql, customers))
	}
	const (
		lane   = `Does each lane send\?: stripe `
		states = `Items in each state: pending %d, leased 0, accepted %d, confirmed 0, uncertain 0, rejected 0, quarantined 0`
		none   = `0(\.\d+)?`
		long   = `\d\d+(\.\d+)?`
	)

	record()
	d.screenShows("a good day", lane+"yes", "Lag of delivery: 0", "Replication lag: "+none, "Relays that stream: 1",
		fmt.Sprintf(states, 0, customers))

	d.keyExpired.Store(true)
	record()
	d.screenShows("the key has expired", lane+"no: the key is refused", "Lag of delivery: "+long, "Replication lag: "+none,
		fmt.Sprintf(states, customers, customers))
	d.keyExpired.Store(false)
	d.screenShows("the key works again", lane+"yes", "Lag of delivery: 0", fmt.Sprintf(states, 0, 2*customers))

	_, err := d.stripe.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Status, Status: 503}})
	d.must(err)
	record()
	d.screenShows("Stripe is down", lane+"no: the destination is down", "Lag of delivery: "+long,
		fmt.Sprintf(states, customers, 2*customers))
	d.stripe.ClearFaults()

	d.execAt(d.server.URL("app"), `ALTER ROLE weir_stream NOLOGIN`,
		`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'weir_stream'`)
	record()
	d.screenShows("the stream is broken", lane+"yes", "Lag of delivery: 0", "Replication lag: "+long, "Relays that stream: 0")

	d.must(d.server.Crash())
	d.screenShows("Postgres is down", lane+"no: Postgres is unreachable", "Lag of delivery: unknown")

	d.must(d.relays[0].Kill())
	d.must(d.relays[1].Kill())
	d.screenShows("no relay runs", lane+"no: no relay runs it", "Replication lag: unknown", "Items in each state: unknown")
}

// panel is a panel of the dashboard. A folded row has no targets of its own.
type panel struct {
	Title       string
	Targets     []struct{ Expr, LegendFormat string }
	FieldConfig struct {
		Defaults struct {
			NoValue  string
			Mappings []struct {
				Options map[string]struct{ Text string }
			}
		}
	}
}

// screenShows waits until each pattern matches a whole panel that isn't folded away, all at the same time.
func (d *deployment) screenShows(day string, patterns ...string) {
	d.t.Helper()
	text, err := os.ReadFile(repository + "/deploy/grafana/weir.json")
	d.must(err)
	var dashboard struct{ Panels []panel }
	d.must(json.Unmarshal(text, &dashboard))
	d.await(endsWithin, func() error {
		var screen strings.Builder
		for _, p := range dashboard.Panels {
			if len(p.Targets) > 0 {
				fmt.Fprintf(&screen, "%s: %s\n", p.Title, d.readPanel(p))
			}
		}
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(screen.String()) {
				return fmt.Errorf("%s: want %s in:\n%s", day, pattern, &screen)
			}
		}
		d.t.Logf("%s:\n%s", day, &screen)
		return nil
	})
}

var defaultVariables = strings.NewReplacer("$job", "weir", "$namespace", ".*", "$database", ".*", "$lane", ".+")

// readPanel returns the names and present values of a panel's series, in the words that the panel gives them.
func (d *deployment) readPanel(p panel) string {
	var shown []string
	for _, target := range p.Targets {
		var data struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
		d.must(d.askPrometheus("query?query="+url.QueryEscape(defaultVariables.Replace(target.Expr)), &data))
		for _, series := range data.Result {
			name := target.LegendFormat
			for label, value := range series.Metric {
				name = strings.ReplaceAll(name, "{{"+label+"}}", value)
			}
			value := fmt.Sprint(series.Value[1])
			for _, mapping := range p.FieldConfig.Defaults.Mappings {
				value = cmp.Or(mapping.Options[value].Text, value)
			}
			shown = append(shown, strings.TrimSpace(name+" "+value))
		}
	}
	return cmp.Or(strings.Join(shown, ", "), p.FieldConfig.Defaults.NoValue)
}
