//go:build unix

package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A configuration that others may change or replace isn't read, whether it was named or found.
func TestGuarded(t *testing.T) {
	const stranger = 12345
	for name, tt := range map[string]struct {
		change func(t *testing.T, folder, file string) error
		want   string // "": it is read
	}{
		"own":             {func(*testing.T, string, string) error { return nil }, ""},
		"writable to all": {func(_ *testing.T, _, file string) error { return os.Chmod(file, 0o666) }, "chmod go-w"},
		"writable to group": {func(t *testing.T, _, file string) error {
			asRoot(t) // the group of another user may be hers alone
			return os.Chmod(file, 0o660)
		}, "chmod go-w"},
		"folder of all":       {func(_ *testing.T, folder, _ string) error { return os.Chmod(folder, 0o777) }, "chmod go-w"},
		"folder above of all": {func(_ *testing.T, folder, _ string) error { return os.Chmod(filepath.Dir(folder), 0o777) }, "chmod go-w"},
		"sticky folder":       {func(_ *testing.T, folder, _ string) error { return os.Chmod(folder, 0o777|os.ModeSticky) }, ""},
		"a stranger's": {func(t *testing.T, _, file string) error {
			asRoot(t)
			return os.Chown(file, stranger, stranger)
		}, "belongs to user 12345"},
		"a stranger's in a sticky folder": {func(t *testing.T, folder, file string) error {
			asRoot(t)
			if err := os.Chmod(folder, 0o777|os.ModeSticky); err != nil {
				return err
			}
			return os.Chown(file, stranger, stranger)
		}, "belongs to user 12345"},
		"a stranger's folder": {func(t *testing.T, folder, _ string) error {
			asRoot(t)
			return os.Chown(folder, stranger, stranger)
		}, "belongs to user 12345"},
		// As Kubernetes mounts a ConfigMap: weir.yaml → ..data/weir.yaml, ..data → ..2026_01_01.
		"links": {func(_ *testing.T, folder, file string) error { return linked(folder, file, 0o755) }, ""},
		"links through a folder of all": {func(_ *testing.T, folder, file string) error {
			return linked(folder, file, 0o777)
		}, "chmod go-w"},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			t.Chdir(folder)
			if err := os.WriteFile(DefaultFile, []byte("log: {level: warn}"), 0o600); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(folder, DefaultFile)
			if err := tt.change(t, folder, file); err != nil {
				t.Fatal(err)
			}
			for _, s := range []Sources{{}, {File: file}, {Env: []string{"WEIR_CONFIG=" + file}}} {
				s.Types = types
				c, err := Load(s)
				switch {
				case tt.want == "" && (err != nil || c.Log.Level != "warn"):
					t.Errorf("%+v: got %v, want it read", s, err)
				case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || c.Log.Level == "warn"):
					t.Errorf("%+v: got %v, want %q", s, err, tt.want)
				}
			}
		})
	}
}

// A secret or a file of the driver that others may change is refused like the configuration, however it is named.
func TestSecretFilesAreGuarded(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "etc")
	file, link := filepath.Join(folder, "secret"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.Mkdir(folder, 0o755), os.WriteFile(file, []byte("rk_test_"+strings.Repeat("a", 32)), 0o600), os.Symlink(folder, link)); err != nil {
		t.Fatal(err)
	}
	users := map[string]func(file string) error{
		"key_file": func(file string) error { return opened(t, "WEIR_STRIPE_KEY_FILE="+file) },
		"token_file": func(file string) error {
			c, err := load(t, "", "WEIR_USAGE_INGEST_TOKEN_FILE="+file)
			if err == nil {
				_, err = c.IngestTokens()
			}
			return err
		},
		"passfile": func(file string) error {
			_, err := load(t, "", "WEIR_DATABASE_URL=postgres://u@h/d?passfile="+file)
			return err
		},
		"PGSERVICEFILE": func(file string) error {
			_, err := load(t, "", "WEIR_DATABASE_URL=host=h user=u", "PGSERVICEFILE="+file)
			return err
		},
		"~/.pg_service.conf": func(file string) error {
			home := t.TempDir()
			if err := os.Symlink(file, filepath.Join(home, ".pg_service.conf")); err != nil {
				return err
			}
			_, err := load(t, "", "WEIR_DATABASE_URL=host=h user=u", "HOME="+home)
			return err
		},
	}
	for _, tt := range []struct {
		name   string
		change func() error
		safe   bool
	}{
		{"file", func() error { return os.Chmod(file, 0o602) }, false},
		{"folder", func() error { return errors.Join(os.Chmod(file, 0o600), os.Chmod(folder, 0o777)) }, false},
		{"folder above", func() error { return errors.Join(os.Chmod(folder, 0o755), os.Chmod(filepath.Dir(folder), 0o777)) }, false},
		{"none", func() error { return os.Chmod(filepath.Dir(folder), 0o755) }, true},
	} {
		if err := tt.change(); err != nil {
			t.Fatal(err)
		}
		for user, read := range users {
			for _, path := range []string{file, filepath.Join(link, "secret")} {
				err := read(path)
				if refused := err != nil && strings.Contains(err.Error(), "isn't safe: others may write to"); refused == tt.safe {
					t.Errorf("%s %s, others may write to %s: got %v", user, path, tt.name, err)
				}
			}
		}
	}
}

func asRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("root only")
	}
}

// linked puts the file behind two links, into a folder with the mode.
func linked(folder, file string, mode os.FileMode) error {
	real := filepath.Join(folder, "..2026_01_01")
	if err := os.Mkdir(real, 0o755); err != nil {
		return err
	}
	if err := os.Rename(file, filepath.Join(real, DefaultFile)); err != nil {
		return err
	}
	if err := os.Symlink("..2026_01_01", filepath.Join(folder, "..data")); err != nil {
		return err
	}
	if err := os.Symlink("..data/"+DefaultFile, file); err != nil {
		return err
	}
	return os.Chmod(real, mode)
}
