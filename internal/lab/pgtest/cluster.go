package pgtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-relay/weir/internal/lab/tool"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Cluster starts a server for this test alone, which may crash and restart it. The server is stopped when the test
// ends; if the test failed, the end of its log is printed. The test is skipped if the server programs aren't installed,
// or if WEIR_TEST_POSTGRES selects Docker or a URL.
func Cluster(t testing.TB, opts postgres.Options) *postgres.Cluster {
	t.Helper()
	opts.NoFsync = true
	opts.Settings = withChecks(opts.Settings)
	return own(t, func(ctx context.Context) (*postgres.Cluster, error) { return postgres.Start(ctx, opts) })
}

// withChecks returns the settings, and has the triggers check the relay's usual claim and acceptance too. A benchmark measures
// them as they are in production.
func withChecks(settings map[string]string) map[string]string {
	all := map[string]string{}
	if bench := flag.Lookup("test.bench"); bench == nil || bench.Value.String() == "" {
		all["weir.always_check"] = "on"
	}
	maps.Copy(all, settings)
	return all
}

func own(t testing.TB, start func(context.Context) (*postgres.Cluster, error)) *postgres.Cluster {
	t.Helper()
	m := mode()
	if m != "auto" && m != "local" {
		t.Skipf("needs a server that it can crash: unset WEIR_TEST_POSTGRES=%s", m)
	}
	c, err := start(t.Context())
	if m == "auto" && errors.Is(err, postgres.ErrNotInstalled) {
		sharedServer(t) // fails the test where docker is missing too
		t.Skipf("needs a server that it can crash, and only docker is here: %v", err)
	}
	if err != nil {
		t.Fatalf("pgtest: %v", err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("server log ends:\n%s", c.LogTail())
		}
		if err := c.Stop(); err != nil {
			t.Errorf("pgtest: stop cluster: %v", err)
		}
	})
	return c
}

// keepMemory has a backend keep the memory that it frees. Otherwise glibc returns it to the kernel after each large
// plan, and the next plan pays a page fault for each page.
const keepMemory = "GLIBC_TUNABLES=glibc.malloc.trim_threshold=67108864:glibc.malloc.mmap_threshold=33554432"

func local(ctx context.Context) (string, func() error, error) {
	files, err := prepared()
	if err != nil {
		return "", nil, err
	}
	c, err := postgres.Start(ctx, postgres.Options{From: files, NoFsync: true, Settings: withChecks(sharedSettings), Env: []string{keepMemory}})
	if err != nil {
		return "", nil, err
	}
	return c.URL("postgres"), c.Stop, nil
}

func docker() (string, func() error, error) {
	container, err := tool.Start("container", "postgres")
	if err != nil {
		return "", nil, err
	}
	return container.Ready, container.Close, nil
}

// auto uses Docker only if no server programs are installed: if a local server is installed and doesn't start, the test
// should fail.
func auto(ctx context.Context) (string, func() error, error) {
	url, stop, localErr := local(ctx)
	if !errors.Is(localErr, postgres.ErrNotInstalled) {
		return url, stop, localErr
	}
	url, stop, dockerErr := docker()
	if dockerErr != nil {
		return "", nil, errors.Join(errors.New("tests need a Postgres server: install one (Debian and Ubuntu: apt-get install postgresql), start Docker, or set WEIR_TEST_POSTGRES to the URL of one"),
			fmt.Errorf("local: %w", localErr), fmt.Errorf("docker: %w", dockerErr))
	}
	return url, stop, nil
}

// Majors returns the installations of Postgres from version oldest on: the one that all tests use, and those in the
// folders that WEIR_TEST_POSTGRES_BIN lists like PATH. The test is Long, and is skipped if there is none.
func Majors(t testing.TB, oldest int) []postgres.Binaries {
	t.Helper()
	Long(t)
	var found []postgres.Binaries
	if b, err := postgres.Find(t.Context()); err == nil && b.Major >= oldest {
		found = append(found, b)
	}
	for _, dir := range filepath.SplitList(os.Getenv("WEIR_TEST_POSTGRES_BIN")) {
		b, err := postgres.In(t.Context(), dir)
		if err != nil {
			t.Fatalf("WEIR_TEST_POSTGRES_BIN: %v", err)
		}
		if b.Major >= oldest {
			found = append(found, b)
		}
	}
	if len(found) == 0 {
		t.Skipf("needs Postgres %d or newer: name the folders of its programs in WEIR_TEST_POSTGRES_BIN", oldest)
	}
	return found
}
