package invoices

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/process"
)

// world is a seed while it runs.
type world struct {
	*plan
	arena    *Arena
	database string    // its URL, for the superuser
	db       *pgx.Conn // the application's
	biller   biller
	gate     *gate
	journal  bytes.Buffer // what happened, with weir's output

	receiver receiver
	hooks    *httptest.Server  // serves it
	turn     int               // counts the calls of checkSoFar
	totals   int               // that those have compared
	bills    map[string][]bill // by invoice, from weir explain
	flushed  []string          // tenants, since the last healthy run
	wrong    []error           // found on the way

	packerKills int
}

func (w *world) note(format string, args ...any) {
	fmt.Fprintf(&w.journal, "== %s %s\n", stamp(w.arena.Clock.Now()), fmt.Sprintf(format, args...))
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999999Z") }

// exec runs a statement of the application.
func (w *world) exec(ctx context.Context, sql string, args ...any) error {
	if _, err := w.db.Exec(ctx, sql, args...); err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return nil
}

// noCollector saves time in processes that live for a moment.
const noCollector = "GOGC=off"

// configure writes the configuration of a time for a role, and returns its path.
func (w *world) configure(role string) (string, error) {
	path := filepath.Join(w.arena.Folder, "weir.yaml")
	return path, os.WriteFile(path, []byte(w.config(w.arena.Clock.Now(), stage.As(role, w.database), w.gate.URL, w.hooks.URL)), 0o600)
}

// command runs a command of weir, and returns its standard output and its exit code.
func (w *world) command(ctx context.Context, role string, args ...string) (out []byte, code int, err error) {
	config, err := w.configure(role)
	if err != nil {
		return nil, 0, err
	}
	w.note("weir %v", args)
	c := exec.CommandContext(ctx, w.arena.options.Program, append(args, "--config", config)...)
	c.Env = []string{"HOME=" + w.arena.Folder, "HTTPS_PROXY=http://127.0.0.1:1", noCollector}
	c.Stderr = &w.journal
	out, err = c.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return out, exit.ExitCode(), nil
	}
	return out, 0, err
}

// gate serves the sandbox to weir, and strikes at the request that a run's fault names.
type gate struct {
	*httptest.Server
	biller biller
	now    func() time.Time

	mu    sync.Mutex
	run   run
	relay *process.Relay
	seen  int // requests with usage in this run
}

// step is something that happens at a time.
type step struct {
	at time.Time
	do func(context.Context) error
}

// act previews an operator's action, and confirms it.
func (w *world) act(ctx context.Context, args ...string) error {
	out, _, err := w.command(ctx, stage.OperatorRole, args...)
	var preview struct{ Token string }
	if err != nil || json.Unmarshal(out, &preview) != nil || preview.Token == "" {
		return errors.Join(err, fmt.Errorf("weir %v gives no token: %s", args, out))
	}
	out, code, err := w.command(ctx, stage.OperatorRole, append(args, "--yes", "--token", preview.Token, "--actor", "operator", "--reason", "simulation")...)
	if err == nil && code != 0 {
		err = fmt.Errorf("weir %v ends with %d: %s", args, code, out)
	}
	return err
}
