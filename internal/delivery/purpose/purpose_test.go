package purpose_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func TestLaneIsForMessagesOnlyIfNoSourceKnowsOfUsage(t *testing.T) {
	const (
		hooks = "lanes: {hooks: {type: webhook, webhook: {url: 'http://127.0.0.1:1', token: only-for-a-test, networks: [127.0.0.1/32]}}}\n"
		relay = `INSERT INTO weir.relays (owner, version, started_at, lanes)
		         VALUES ('r', '1', now(), '{"hooks": {"type": "webhook"}}');`
		meter = `INSERT INTO weir.meters (meter, aggregate, mode, exporter) VALUES ('calls', 'sum', 'test', 'hooks');`
		bills = `INSERT INTO weir.lane_controls (exporter, bills) VALUES ('hooks', true);`
	)
	sentTo := func(laneType string) string {
		return `INSERT INTO weir.home (history, destinations) VALUES ('h', '{"hooks": [{"type": "` + laneType + `"}]}')`
	}
	db := pgtest.Migrated(t)
	pool := relaytest.Pool(t, db)
	for name, c := range map[string]struct {
		settings, stored string
		lane, all        bool
	}{
		"nothing is known":               {},
		"only the settings":              {settings: hooks, lane: true, all: true},
		"a stand-in":                     {settings: "lanes: {hooks: {type: 'null'}}", lane: true},
		"only a relay":                   {stored: relay, lane: true, all: true},
		"all relays have stopped":        {stored: sentTo("kafka"), lane: true, all: true},
		"it has billed before":           {settings: hooks, stored: sentTo("stripe")},
		"a stored meter":                 {stored: relay + meter},
		"a relay has said that it bills": {settings: hooks, stored: bills},
		"the settings say that it bills": {settings: "lanes: {hooks: {type: 'null', bills: true}}", stored: relay},
		"a configured meter":             {settings: hooks + "usage: {meters: {calls: {lane: hooks}}}"},
		"the settings have another lane": {settings: "lanes: {stripe: {type: stripe}}", stored: relay, lane: true},
	} {
		t.Run(name, func(t *testing.T) {
			db.Exec(t, `DELETE FROM weir.relays; DELETE FROM weir.meters; DELETE FROM weir.home; DELETE FROM weir.lane_controls;`+c.stored)
			file := filepath.Join(t.TempDir(), "weir.yaml")
			if err := os.WriteFile(file, []byte(c.settings), 0o600); err != nil {
				t.Fatal(err)
			}
			settings, err := config.Load(config.Sources{Types: lanes.Types(), File: file})
			if err != nil {
				t.Fatal(err)
			}
			got, err := purpose.Read(t.Context(), pool, settings)
			if err != nil || got["hooks"].OnlyMessages() != c.lane || got.OnlyMessages() != c.all {
				t.Errorf("got %+v, %v; want only messages in the lane: %v, in all: %v", got, err, c.lane, c.all)
			}
		})
	}
}
