package main

import (
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The record knows one slow test, a test that is gone, and a package that has moved.
func TestEachTestRunsInOneShare(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{
		"go.mod":           "module sample\n",
		"record":           "# why\n100 sample/a TestSlow\n900 sample/a2 TestMoved\n1 sample/a TestGone\n",
		"a/helper_test.go": helper,
		"a/a_test.go": head + `
func TestShort(t *testing.T)     {}
func TestSlow(t *testing.T)      { long(t); t.Run("part", func(*testing.T) {}) }
func TestSlowToo(t *testing.T)   { long(t) }
func FuzzSeeds(f *testing.F)     { f.Fuzz(func(*testing.T, int) {}) }
`,
		"b/helper_test.go": helper,
	})
	var got []string
	for number := 1; number <= 3; number++ {
		r := &report{out: io.Discard}
		if err := runShare(r, share{number: number, of: 3}, "record", []string{"./a", "./..."}, 2, nil); err != nil {
			t.Fatal(err)
		}
		for _, e := range r.results {
			if e.Test != "" {
				got = append(got, strconv.Itoa(number)+" "+e.test.String())
			}
		}
	}
	slices.Sort(got)
	want := []string{
		"1 sample/a FuzzSeeds", "1 sample/a TestShort",
		"2 sample/a TestSlow", "2 sample/a TestSlow/part",
		"3 sample/a TestSlowToo", "3 sample/a TestUnchanged", "3 sample/b TestUnchanged",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A share that no job has would leave its tests out in silence.
func TestWorkflowRunsEveryShare(t *testing.T) {
	workflow, err := os.ReadFile("../../../.github/workflows/ci.yml")
	if err != nil {
		t.Fatal(err)
	}
	shares := regexp.MustCompile(`share: \[(.*)\]`).FindSubmatch(workflow)
	if shares == nil || !strings.Contains(string(workflow), ".ci/run tests ${{ matrix.share }}/${{ strategy.job-total }}") {
		t.Fatal("no job runs the shares of all tests")
	}
	for i, number := range strings.Split(string(shares[1]), ", ") {
		if number != strconv.Itoa(i+1) {
			t.Errorf("the workflow has the share %s in place %d", number, i+1)
		}
	}
	if _, err := readRecord("../../../.ci/test-times"); err != nil {
		t.Error(err)
	}
}

// A run's times replace the recorded ones. Tests that it lacks keep theirs, unless their folder is gone.
func TestRecordTimes(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/record-times")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{
		".ci/record-times": string(script),
		".ci/test-times":   "70 sample/a TestKept\n70 sample/a TestNew\n70 sample/moved TestKept\n",
		"go.mod":           "module sample\n",
		"a/a_test.go":      head,
		"bin/one-times.txt": "  90.00s pass sample/a\n  12.40s pass sample/a TestNew\n   0.00s skip sample/a TestKept\n" +
			"   0.10s pass sample/a TestParts\n   4.00s pass sample/a TestParts/x\n   4.00s pass sample/a TestParts/x/y\n" +
			"   5.00s pass sample/a TestParts/z\n   0.20s pass sample/a TestQuick\n",
		"bin/two-times.txt": "   3.00s pass sample/a TestNew\n",
	})
	if out, err := exec.Command("bash", filepath.Join(".ci", "record-times")).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	got, err := readRecord(".ci/test-times")
	want := map[test]float64{{"sample/a", "TestKept"}: 70, {"sample/a", "TestNew"}: 12, {"sample/a", "TestParts"}: 9}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
