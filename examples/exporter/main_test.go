package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// TestMain lets the test binary be the example too.
func TestMain(m *testing.M) {
	if os.Getenv("WEIR_TEST_MAIN") != "" {
		main()
	}
	pgtest.Main(m)
}

// The example is all of weir: it checks, shows and runs a lane of its own type.
func TestExample(t *testing.T) {
	db, dir := pgtest.Migrated(t), t.TempDir()
	settings, written := filepath.Join(dir, "weir.yaml"), filepath.Join(dir, "items")
	weir := func(text string, args ...string) *exec.Cmd {
		if err := os.WriteFile(settings, []byte("lanes: {archive: {type: file, file: {"+text+"}}}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := exec.CommandContext(t.Context(), os.Args[0], args...)
		c.Dir = dir
		c.Env = append(os.Environ(), "WEIR_TEST_MAIN=1", "WEIR_DATABASE_URL="+db.URL(), "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=off")
		return c
	}
	for text, want := range map[string]string{
		"":          "lanes.archive.file: path is missing",
		"pth: x":    "did you mean path?",
		"path: 'x'": "The settings are valid",
	} {
		if out, _ := weir(text, "config", "check").CombinedOutput(); !strings.Contains(string(out), want) { //nolint:errcheck // its output tells
			t.Errorf("%s: want %q in\n%s", text, want, out)
		}
	}

	relay, said := weir("path: "+written, "run"), &strings.Builder{}
	relay.Stderr = said
	if err := relay.Start(); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, payload) VALUES ('archive', 't', '1', 'live', '{"value": "3"}')`)
	pgtest.Eventually(t, time.Minute, func() error {
		var state, identifier string
		if err := db.Pool().QueryRow(t.Context(), `SELECT state, identifier FROM weir.items`).Scan(&state, &identifier); err != nil || state != "accepted" {
			return fmt.Errorf("the item is %s, %v", state, err)
		}
		if text, _ := os.ReadFile(written); string(text) != identifier+` {"value": "3"}`+"\n" { //nolint:errcheck // it is compared
			return fmt.Errorf("written: %q", text)
		}
		return nil
	})
	relay.Process.Signal(syscall.SIGTERM) //nolint:errcheck // Wait tells
	if err := relay.Wait(); err != nil || t.Failed() {
		t.Errorf("%v:\n%s", err, said)
	}
}
