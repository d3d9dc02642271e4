package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	lab "github.com/weir-relay/weir/internal/trial/process"
)

// relayProcess runs weir run with the text of a configuration and more settings, until it is killed or the test ends.
func relayProcess(t *testing.T, db *pgtest.DB, config string, settings ...string) *lab.Relay {
	t.Helper()
	dir := t.TempDir()
	config += fmt.Sprintf("\ndatabase: {url: %q}\nreplication: {slot: %s}\nhttp: {listen: 'off'}\n", db.URL(), db.Name())
	var log strings.Builder
	options := lab.Options{Program: os.Args[0], Config: saved(dir, "weir.yaml", config), Home: dir, Log: &log}
	for _, s := range settings {
		options.Args = append(options.Args, "--set", s)
	}
	relay, err := lab.Start(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := relay.Kill(); err != nil {
			t.Fatal(err)
		}
		if _, race, found := strings.Cut(log.String(), "DATA RACE"); found {
			t.Errorf("the relay has a data race: %.6000s", race)
		} else if t.Failed() {
			t.Logf("a relay's log ends:\n%s", log.String()[max(0, log.Len()-3000):])
		}
	})
	return relay
}

// awaitAccepted waits until there are n items, all accepted.
func awaitAccepted(t *testing.T, db *pgtest.DB, n int) {
	t.Helper()
	pgtest.Eventually(t, 2*time.Minute, func() error {
		var states []string
		err := db.Pool().QueryRow(t.Context(), `SELECT array_agg(state::text) FROM weir.items`).Scan(&states)
		if err == nil && !slices.Equal(states, slices.Repeat([]string{"accepted"}, n)) {
			err = fmt.Errorf("the items are %v", states)
		}
		return err
	})
}

// The page's commands bring an item and raw usage to weir sandbox, and confirm both by its sums.
func TestMetronomePage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off", "WEIR_REPLICATION_ENABLED=false", "WEIR_RELAY_POLL_INTERVAL=50ms")
	address := freeAddress(t)
	ctx, stop := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	var said strings.Builder
	for _, step := range blocks(t, repository+"/docs/destinations/metronome.md", "## Try it") {
		switch step.language {
		case "yaml":
			configure(t, c, strings.Replace(step.text, "127.0.0.1:12111", address, 1))
			continue
		case "sql":
			db.Exec(t, step.text)
			continue
		}
		for line := range strings.Lines(step.text) {
			line, _, _ = strings.Cut(line, "#")
			args := strings.Fields(line)[1:]
			if args[0] == "sandbox" {
				args = append([]string{"sandbox", "--listen", address}, args[1:]...)
			}
			if last := len(args) - 1; args[last] == "&" {
				background.Go(func() { c.runContext(ctx, args[:last]...) })
				continue
			}
			pgtest.Eventually(t, time.Minute, func() error { // as a person would try again
				r := c.run(args...)
				if r.code != exitOK || args[0] == "reconcile" && !strings.Contains(r.stdout, "Would confirm 2 items") {
					return fmt.Errorf("%s: %d: %s%s", line, r.code, r.stdout, r.stderr)
				}
				said.WriteString(r.stdout)
				return nil
			})
		}
	}
	for _, want := range []string{"Metronome accepts the token", "may read Metronome's sums", "METRONOME"} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("the commands don't say %q:\n%s", want, &said)
		}
	}
	response, err := http.Get("http://" + address + "/_sandbox/metronome")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var got []string
	for events := json.NewDecoder(response.Body); events.More(); {
		var e metronome.Event
		if err := events.Decode(&e); err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprint(e.CustomerID, " ", e.EventType, " ", e.Properties))
	}
	slices.Sort(got)
	if want := []string{"acme tokens map[model:large value:700]", "acme tokens map[value:1250]"}; !slices.Equal(got, want) {
		t.Errorf("Metronome has %q, want %q", got, want)
	}
	c.run("config", "check", "--set", "lanes.billing.horizon=816h").wants(exitUsage, "policy.lease", "bill it twice")
}
