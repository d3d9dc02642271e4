package shards

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/process"
)

// settings shorten weir's waits, which would be most of a seed's time.
const settings = `home: production
database: {pool_size: 4}
http: {listen: "off"}
policy: {lease: 4s, backoff_base: 200ms, backoff_max: 2s}
reconcile: {interval: 2s, grace: 2s%s}
lanes:
  stripe:
    stripe: {key: %s, url: %q, timeout: 2s, concurrency: 4, rate: 100000}
usage:
  meters:
`

// config returns weir's configuration for a role.
func (w *world) config(role string) string {
	var text strings.Builder
	pace := ", requests_per_hour: 1000000"
	if w.defaultPace {
		pace = ""
	}
	fmt.Fprintf(&text, settings, pace, stage.Key, w.api.URL)
	customers := map[bool]string{false: "tenant", true: "table"}[w.mapped]
	for _, meter := range aggregates {
		dimensions := map[bool]string{true: "region"}[w.regions[meter]]
		every := w.every
		if w.failover.loses == earlyItems && addsUp(meter) {
			every = time.Second
		}
		fmt.Fprintf(&text, "    %s: {aggregate: %[1]s, customers: %s, every: %v, dimensions: [%s], repeat: false}\n", meter, customers, every, dimensions)
	}
	if w.failover.loses == earlyItems { // passes keep up with the clock's jumps
		text.WriteString("  interval: 100ms\n")
	}
	text.WriteString("databases:\n")
	for i, d := range w.databases {
		url := fmt.Sprintf("postgres://%s/%s?sslmode=disable", w.doors[i].Address(), w.arena.name(i))
		fmt.Fprintf(&text, "  %s: {url: %q, replication_url: %q, poll: %t, group: g%d}\n", d.label, stage.As(role, url), stage.As(stage.StreamRole, url), d.poll, d.group)
	}
	return text.String()
}

func (w *world) file(role string) string { return filepath.Join(w.arena.Folder, role+".yaml") }

// lessCollecting saves CPU time in processes that live for a short while.
const lessCollecting = "GOGC=400"

// startRelays starts two relays for each group.
func (w *world) startRelays() error {
	w.note("the configuration:\n%s", w.config(stage.RelayRole))
	for _, role := range []string{stage.RelayRole, stage.OperatorRole} {
		if err := os.WriteFile(w.file(role), []byte(w.config(role)), 0o600); err != nil {
			return err
		}
	}
	w.relays = make([]relay, 2*w.groups)
	for i := range w.relays {
		if err := w.startRelay(i); err != nil {
			return err
		}
		w.Defer(func() error { return w.relays[i].Kill() }) // the latest process
	}
	return nil
}

func relayName(i int) string { return fmt.Sprintf("g%d%c", i/2, 'a'+i%2) }

func (w *world) startRelay(i int) error {
	started, err := process.Start(process.Options{
		Program: w.arena.options.Program, Config: w.file(stage.RelayRole), Home: w.arena.Folder, Log: output{w, relayName(i)},
		Env: []string{lessCollecting, fmt.Sprint("WEIR_RELAY_GROUP=g", i/2)},
	})
	if err == nil {
		w.relays[i].Relay = started
	}
	return err
}

// answer is what a command has printed, and its exit code.
type answer struct {
	args        []string
	out, errors bytes.Buffer
	code        int // -1 if it was killed
}

func (a *answer) String() string {
	return fmt.Sprintf("weir %s ends with %d: %.500s%.500s", strings.Join(a.args, " "), a.code, &a.errors, &a.out)
}

// command runs a command of weir. The end of ctx kills it.
func (w *world) command(ctx context.Context, role string, args ...string) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a := &answer{args: args, code: -1}
	weir := process.Options{Program: w.arena.options.Program, Home: w.arena.Folder, Env: []string{lessCollecting}}
	c := weir.Command(ctx, append([]string{"--config", w.file(role)}, args...)...)
	c.Stdout, c.Stderr = &a.out, &a.errors
	if err := c.Run(); c.ProcessState != nil {
		a.code = c.ProcessState.ExitCode()
	} else if ctx.Err() == nil {
		return nil, err
	}
	w.note("weir %v ends with %d: %s%s", args, a.code, &a.errors, strings.Join(strings.Fields(a.out.String()), " "))
	return a, nil
}

// ask runs a command, and reads its JSON into result.
func (w *world) ask(ctx context.Context, role string, result any, args ...string) (*answer, error) {
	a, err := w.command(ctx, role, append([]string{"--json"}, args...)...)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(a.out.Bytes(), result); err != nil {
		return nil, errors.Join(errors.New(a.String()), err)
	}
	return a, nil
}
