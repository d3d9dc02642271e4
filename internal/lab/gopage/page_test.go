// Package gopage compiles and runs the program in the comment of package weir. It has only tests.
package gopage

import (
	"bufio"
	"context"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// page has the blocks of code in the comment of package weir.
type page struct {
	program     string
	output      string
	dropSlotSQL string
}

func readPage(t *testing.T) page {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../../../doc.go", nil, parser.ParseComments)
	must(t, err)
	var blocks []string
	for _, block := range new(comment.Parser).Parse(file.Doc.Text()).Content {
		if code, ok := block.(*comment.Code); ok {
			blocks = append(blocks, code.Text)
		}
	}
	if len(blocks) != 3 {
		t.Fatalf("doc.go has %d blocks of code, want the program, its output, and the SQL that drops its slot", len(blocks))
	}
	return page{program: blocks[0], output: blocks[1], dropSlotSQL: blocks[2]}
}

// The program prints its line, reads the WAL, stops at Ctrl-C, and leaves a slot that the comment's SQL drops.
func TestGoPage(t *testing.T) {
	pgtest.Long(t)
	page := readPage(t)
	folder := t.TempDir()
	source := filepath.Join(folder, "main.go")
	binary := filepath.Join(folder, "program")
	must(t, os.WriteFile(source, []byte(page.program), 0o600))
	build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, source)
	build.Stderr = t.Output()
	must(t, build.Run())

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	db := pgtest.New(t)
	program := exec.CommandContext(ctx, binary)
	program.Env = append(os.Environ(), "DATABASE_URL="+db.URL())
	program.Stderr = os.Stderr
	out, err := program.StdoutPipe()
	must(t, err)
	must(t, program.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != page.output {
		t.Fatalf("the program printed %q, %v", line, err)
	}
	pgtest.Eventually(t, 2*time.Minute, func() error { return db.Pool().QueryRow(ctx, streamsSQL).Scan() })
	must(t, program.Process.Signal(os.Interrupt))
	must(t, program.Wait())
	pgtest.Eventually(t, time.Minute, func() error { // the server releases the slot a moment later
		_, err := db.Pool().Exec(ctx, page.dropSlotSQL)
		return err
	})
}

const streamsSQL = `
SELECT FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
 WHERE database = current_database() AND state = 'streaming'`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
