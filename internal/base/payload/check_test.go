package payload

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write down what Check says of testdata/cases.txt")

// Each case is a subject_kind and a payload, and below it what is wrong. The schema's test reads the same file.
func TestCases(t *testing.T) {
	const path = "testdata/cases.txt"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		given, _, _ := strings.Cut(entry, "\n")
		kind, payload, _ := strings.Cut(given, " ")
		said := "fine"
		if p := Check(kind, []byte(payload)); p != nil {
			said = p.Code + ": " + p.Detail
		}
		fmt.Fprintf(&got, "%s\n%s\n\n", given, said)
	}
	if *update {
		if err := os.WriteFile(path, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got.String() != string(text) {
		t.Errorf("Check says something else of %s; if that is right, run go test -update here and review it:\n%s", path, got.String())
	}
}

func TestWindow(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for from, held := range map[time.Duration]bool{
		-Past - time.Second: true, -Past: false, 0: false, Ahead + Patience: false, Ahead + Patience + time.Second: true,
	} {
		if p := Window(now.Add(from), now); (p != nil) != held {
			t.Errorf("usage %v from now: %v, want held %v", from, p, held)
		}
	}
}
