package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

const sample = `package sample

import "testing"

func TestQuick(t *testing.T) {}
func TestLong(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
}
func TestLacks(t *testing.T)   { t.Run("a part", func(t *testing.T) { t.Skip("lacks a program") }) }
func TestAllowed(t *testing.T) { t.Skip("can't be had") }
func TestBroken(t *testing.T)  { t.Error("the reason") }
`

// Every test is counted, and neither a failure nor a skip goes unseen.
func TestNothingGoesUnseen(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module sample\n", "sample_test.go": sample, "skips": "# why\ncan't be had | no package\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	first, second := &report{out: &out}, &report{out: &out}
	if err := first.allow("skips"); err != nil {
		t.Fatal(err)
	}
	if err := goTest(t.Context(), first, []string{"-short", "-vet=off", "./..."}); err == nil || !strings.Contains(out.String(), "the reason") {
		t.Errorf("want the failure and its output, got %v and\n%s", err, &out)
	}
	if got, want := first.count(), (tally{passed: 2, failed: 1, skipped: 2, packagesFailed: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	list := []entry{{folder: ".", name: "TestLacks"}, {folder: ".", name: "TestLong"}}
	if err := runListed(t.Context(), second, list, 2, []string{"-vet=off"}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range second.results {
		got = append(got, e.Test+" "+e.Action)
	}
	if want := []string{"TestLong pass", "TestLacks/a_part skip", "TestLacks pass", " pass"}; !slices.Equal(got, want) {
		t.Errorf("the second run: got %v, want %v", got, want)
	}
	if n := second.printSkips(); n != 1 || !strings.Contains(out.String(), "lacks a program") {
		t.Errorf("want one skip with its message, got %d in\n%s", n, &out)
	}
	if err := second.ran([]test{{"sample", "TestRenamed"}}); err == nil {
		t.Error("a listed test that didn't run goes unseen")
	}
}
