package config_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/destinations"
)

// leastSettings have an entry of each kind, with only what such an entry needs.
var leastSettings = []string{``, `
databases:
  eu: {url: "postgres://127.0.0.1/eu"}
`, `
lanes:
  stripe: {stripe: {meters: {tokens: {}}, mapping: {version: "1", features: {chat: {meter: tokens}}}}}
  metronome: {type: metronome, metronome: {token: secret, mode: test}}
  webhook: {type: webhook, webhook: {url: "http://127.0.0.1:9", networks: [127.0.0.0/8]}}
  kafka: {type: kafka, kafka: {brokers: ["127.0.0.1:9"], topic: events}}
  nats: {type: nats, nats: {servers: ["nats://127.0.0.1:9"], stream: events, subject: events}}
  rabbitmq: {type: rabbitmq, rabbitmq: {url: "amqp://127.0.0.1:9", user: weir, password: secret, routing_key: events}}
  sqs: {type: sqs, sqs: {queue_url: "http://127.0.0.1:9/123456789012/events"}}
  archive: {type: "null"}
usage:
  meters: {tokens: {}}
  tables: {requests: {tenant: tenant_id, at: created_at, meters: {tokens: {}}}}
subscriptions:
  orders: {}
  events: {table: public.events, after_move: delete, order_by: id, items: {webhook: {tenant_key: tenant_id, mode: live}}}
inbox:
  consumers: {mailer: {}}
`}

// referenceRow is a row of weir config reference.
type referenceRow struct {
	path    string
	matches *regexp.Regexp // its paths, with any names
	value   string
}

var (
	rowOfReference = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|[^|]*\\| `?([^|`]*)`? \\|")
	anyName        = regexp.MustCompile(`<\w+>`)
)

func readReference() (rows []referenceRow) {
	for _, cells := range rowOfReference.FindAllStringSubmatch(config.Reference(), -1) {
		pattern := anyName.ReplaceAllString(regexp.QuoteMeta(cells[1]), `\w+`)
		rows = append(rows, referenceRow{path: cells[1], matches: regexp.MustCompile("^" + pattern + "$"), value: cells[2]})
	}
	return rows
}

// The default that weir config reference prints is the value in force if the setting is left out, in each type of lane.
func TestReferenceHasTheDefaultsInForce(t *testing.T) {
	rows := readReference()
	seen := map[string]bool{}
	for _, text := range leastSettings {
		file := filepath.Join(t.TempDir(), "weir.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		loaded, err := config.Load(config.Sources{Types: destinations.Types(), File: file})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range loaded.Settings() {
			i := slices.IndexFunc(rows, func(r referenceRow) bool { return r.matches.MatchString(s.Path) })
			if i < 0 {
				t.Errorf("the reference lacks %s", s.Path)
				continue
			}
			printed := rows[i].value
			seen[rows[i].path] = true
			isOff := printed == "off" && s.Value == "" // an address on which nothing listens
			if s.Origin == "default" && s.Value != printed && !isOff {
				t.Errorf("%s is %q if it is left out, but the reference says %q", s.Path, s.Value, printed)
			}
		}
	}
	for _, r := range rows {
		if !seen[r.path] {
			t.Errorf("the default of %s isn't checked: add such an entry to leastSettings", r.path)
		}
	}
}
