package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const head = `package sample

import "testing"
`

const helper = head + `
func long(t *testing.T) {
	if testing.Short() {
		t.Skip()
	}
}

func TestUnchanged(t *testing.T) { long(t) }
`

func writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// commit commits the files, and returns the commit.
func commit(t *testing.T, files map[string]string) string {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	writeFiles(t, files)
	var out []byte
	for _, args := range []string{"init -q", "add .", "-c user.name=a -c user.email=a@example.com commit -qm a", "rev-parse HEAD"} {
		git := exec.Command("git", strings.Fields(args)...)
		git.Env = []string{"GIT_CONFIG_NOSYSTEM=1"}
		var err error
		if out, err = git.CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v\n%s", args, err, out)
		}
	}
	return strings.TrimSpace(string(out))
}

func TestChangedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{"go.mod": "module sample\n"})
	if c := changesSince("1234567", "."); c.unknown == nil {
		t.Errorf("without history: %+v", c)
	}
	release := commit(t, map[string]string{"broker/a.go": "", "edited": ""})
	commit(t, map[string]string{"brokers/older.go": ""})
	commit(t, map[string]string{"web/newer.go": ""})
	writeFiles(t, map[string]string{"edited": "more", "untracked": ""})

	c := changesSince(release, ".")
	if want := []string{"edited", "untracked", "web/newer.go", "brokers/older.go"}; !slices.Equal(c.files, want) {
		t.Errorf("got %+v, want %q", c, want)
	}

	var out strings.Builder
	err := runChanged(t.Context(), &report{out: &out}, changesSince("1234567", "."), nil, 1, nil)
	if err != nil || !strings.Contains(out.String(), "can't tell what has changed since the release 1234567") {
		t.Errorf("without the release's commit: %v\n%s", err, &out)
	}
}

// endsAt is the output of a run. It ends the run once a text appears.
type endsAt struct {
	strings.Builder
	text string
	end  func()
}

func (e *endsAt) Write(p []byte) (int, error) {
	if strings.Contains(string(p), e.text) {
		e.end()
	}
	return e.Builder.Write(p)
}

// Only the long tests of changed files run. Running out of time is no failure, and hides none.
func TestChangedTestsRunUntilTheTimeIsUp(t *testing.T) {
	t.Chdir(t.TempDir())
	release := commit(t, map[string]string{"go.mod": "module sample\n", "a/helper_test.go": helper, "b/helper_test.go": helper})
	commit(t, map[string]string{"b/new_test.go": head + `func TestNeverBegun(t *testing.T) { long(t) }`})
	writeFiles(t, map[string]string{"a/new_test.go": `package sample

import (
	"os"
	"os/signal"
	"testing"
	"time"
)

func TestShort(t *testing.T)  {}
func TestListed(t *testing.T) { long(t) }
func TestFirst(t *testing.T) {
	if long(t); os.Getenv("BROKEN") != "" {
		t.Error("broken")
	}
}
func TestEndless(t *testing.T) {
	long(t)
	signal.Ignore(os.Interrupt)
	t.Log("the time is up")
	time.Sleep(time.Hour)
}
`})
	for _, broken := range []string{"", "1"} {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		out := &endsAt{text: "the time is up", end: cancel}
		r := &report{out: out, verbose: true, env: []string{"BROKEN=" + broken}}
		began := time.Now()
		err := runChanged(ctx, r, changesSince(release, "."), []entry{{folder: "./a", name: "TestListed"}}, 1, nil)
		if (err != nil) != (broken != "") || time.Since(began) > 4*time.Minute {
			t.Errorf("broken %q: it ends after %v with %v\n%s", broken, time.Since(began), err, out)
		}
		if len(r.results) != 1 || r.results[0].Test != "TestFirst" {
			t.Errorf("want a result of TestFirst alone, got %+v", r.results)
		}
		if !strings.HasSuffix(out.String(), "2 of 3 tests:\n  sample/a TestEndless\n  sample/b TestNeverBegun\n") {
			t.Errorf("it doesn't name what it has left out:\n%s", out)
		}
	}
}
