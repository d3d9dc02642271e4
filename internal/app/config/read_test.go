//go:build unix

package config

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// opened returns the error of opening the secrets of the lane stripe.
func opened(t *testing.T, env ...string) error {
	t.Helper()
	c, err := load(t, "", env...)
	if err != nil {
		t.Fatal(err)
	}
	return c.Open("stripe", nil)
}

// A key file, a configuration or a file of the driver that is no file, or far too large, neither hangs nor eats memory.
func TestFilesAreBounded(t *testing.T) {
	dir := t.TempDir()
	pipe, large := filepath.Join(dir, "pipe"), filepath.Join(dir, "large.yaml")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(large, []byte(strings.Repeat("#secretsecret\n", 100_000)), 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{pipe: "is not a regular file", "/dev/zero": "is not a regular file", dir: "is not a regular file", large: "is larger than"} {
		key := opened(t, "WEIR_STRIPE_KEY_FILE="+file)
		hook := opened(t, "WEIR_STRIPE_WEBHOOK_SECRET_FILE="+file)
		_, settings := Load(Sources{Types: types, File: file})
		_, passwords := Load(Sources{Types: types, File: write(t, ""), Env: []string{"WEIR_DATABASE_URL=postgres://u@h/d?passfile=" + file}})
		_, variable := Load(Sources{Types: types, File: write(t, ""), Env: []string{"WEIR_DATABASE_URL=host=h user=u", "PGPASSFILE=" + file}})
		for what, err := range map[string]error{"key": key, "webhook secret": hook, "settings": settings, "passfile": passwords, "PGPASSFILE": variable} {
			if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "secretsecret") {
				t.Errorf("%s from %s: got %v, want %q", what, file, err, want)
			}
		}
	}
}
