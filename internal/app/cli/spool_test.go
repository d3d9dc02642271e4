package cli

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// A line is in the file when Write returns: a panic's record comes just before the end of the process.
func TestSpoolWritesAtOnce(t *testing.T) {
	var file strings.Builder
	s := newSpool(&file, nil)
	for range 100 {
		file.Reset()
		fmt.Fprintln(s, "last words")
		if file.String() != "last words\n" {
			t.Fatalf("got %q", &file)
		}
	}
}

// A log that nobody reads delays one line, and stops nothing. Once somebody reads it again, it tells what is missing.
func TestSpoolNeverBlocks(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var s *spool
	s = newSpool(w, func(lost int64) { fmt.Fprintf(s, "%d lost\n", lost) })
	const lines = 5 * spoolLines
	began := time.Now()
	for i := range lines {
		fmt.Fprintf(s, "line %d %s\n", i, strings.Repeat("x", 200))
	}
	if took := time.Since(began); took > 5*spoolPatience {
		t.Errorf("%d lines took %v", lines, took)
	}
	read, next := 0, 0
	for in := bufio.NewScanner(r); in.Scan(); {
		var lost int
		if n, _ := fmt.Sscanf(in.Text(), "%d lost", &lost); n == 1 {
			if read+lost != lines || lost == 0 {
				t.Errorf("%d lines are there and %d were reported lost, want %d in all", read, lost, lines)
			}
			return
		}
		var i int
		if _, err := fmt.Sscanf(in.Text(), "line %d", &i); err != nil || i < next {
			t.Fatalf("line %q comes after line %d", in.Text(), next-1)
		}
		read, next = read+1, i+1
	}
	t.Error("nothing says that lines are missing")
}
