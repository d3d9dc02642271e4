// Package gopage compiles and runs the code of docs/relay/go.md. It has only tests.
package gopage

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const root = "../../../"

var (
	block    = regexp.MustCompile("(?ms)^```(\\w+)\n(?:(?://|#) (\\w+\\.\\w+)\n)?(.*?)^```$")
	codeLine = regexp.MustCompile(`(?m)^//\t?`)
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// blocks returns the page's blocks of code: by the file that their first line names, or else by their language.
func blocks(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, found := range block.FindAllStringSubmatch(read(t, root+"docs/relay/go.md"), -1) {
		name := found[2]
		if name == "" {
			name = found[1]
		}
		if name == "go" || all[name] != "" {
			t.Fatalf("begin this block with a comment that names a new file:\n%s", found[0])
		}
		all[name] = found[3]
	}
	return all
}

func TestRootPackageShowsTheSameProgram(t *testing.T) {
	program := blocks(t)["main.go"]
	if program == "" || !strings.Contains(codeLine.ReplaceAllString(read(t, root+"doc.go"), ""), program) {
		t.Error("the program in doc.go differs from the page's main.go")
	}
}

// The page's files are built as one test binary, which can also be the program, so that they are linked only once.
func TestGoPage(t *testing.T) {
	pgtest.Long(t)
	page := blocks(t)
	page["page_test.go"] = read(t, "testdata/page_test.go")
	folder := t.TempDir()
	binary := filepath.Join(folder, "page")
	build := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-c", "-o", binary)
	for name, text := range page {
		path := filepath.Join(folder, name)
		must(t, os.WriteFile(path, []byte(text), 0o600))
		if filepath.Ext(name) == ".go" {
			build.Args = append(build.Args, path)
		}
	}
	build.Stderr = t.Output()
	must(t, build.Run())

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	tests := exec.CommandContext(ctx, binary, "-test.v")
	tests.Dir = folder
	tests.Env = append(os.Environ(), "DATABASE_URL=", "TEST_DATABASE_URL="+pgtest.Migrated(t).URL())
	tests.Stdout = t.Output()
	tests.Stderr = tests.Stdout
	must(t, tests.Run())

	db := pgtest.New(t)
	program := exec.CommandContext(ctx, binary)
	program.Env = append(os.Environ(), "DATABASE_URL="+db.URL())
	program.Stderr = os.Stderr
	out, err := program.StdoutPipe()
	must(t, err)
	must(t, program.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != page["text"] {
		t.Fatalf("the program printed %q, %v", line, err)
	}
	pgtest.Eventually(t, 2*time.Minute, func() error { return db.Pool().QueryRow(ctx, streamsSQL).Scan() })
	must(t, program.Process.Signal(os.Interrupt))
	must(t, program.Wait())
	pgtest.Eventually(t, time.Minute, func() error { // the server releases the slot a moment later
		_, err := db.Pool().Exec(ctx, page["sql"])
		return err
	})
}

const streamsSQL = `
SELECT FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
 WHERE database = current_database() AND state = 'streaming'`

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
