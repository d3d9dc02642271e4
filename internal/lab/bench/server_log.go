package bench

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// serverLog reads a server's log from the end that it had when it was opened.
type serverLog struct {
	file   *os.File
	errors int // the ERRORs that statements has passed
}

func openLog(path string) (*serverLog, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the server's log: %w", err)
	}
	if _, err := f.Seek(0, io.SeekEnd); err != nil {
		f.Close()
		return nil, fmt.Errorf("read the server's log: %w", err)
	}
	return &serverLog{file: f}, nil
}

func (l *serverLog) close() { l.file.Close() }

// statements returns the statements that others than the bench have sent since the log was opened, each on one line.
// The log's lines begin with the application's name and a bar; further lines of a statement begin with a tab.
func (l *serverLog) statements() ([]string, error) {
	var found []string
	foreign := false
	lines := bufio.NewScanner(l.file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if rest, more := strings.CutPrefix(line, "\t"); more {
			if foreign {
				found[len(found)-1] = strings.TrimSpace(found[len(found)-1] + " " + strings.TrimSpace(rest))
			}
			continue
		}
		application, rest, _ := strings.Cut(line, "|")
		if strings.HasPrefix(rest, "ERROR:") {
			l.errors++
		}
		text, ok := statement(rest)
		foreign = ok && application != measure.ApplicationName && application != ""
		if foreign {
			found = append(found, text)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read the server's log: %w", err)
	}
	return found, nil
}

// statement returns the statement that a line of the log reports.
func statement(line string) (string, bool) {
	line = strings.TrimPrefix(line, "LOG:  ")
	if text, ok := strings.CutPrefix(line, "statement: "); ok {
		return strings.TrimSpace(text), true
	}
	if rest, ok := strings.CutPrefix(line, "execute "); ok {
		_, text, _ := strings.Cut(rest, ": ")
		return strings.TrimSpace(text), true
	}
	return "", false
}

// separator matches a semicolon before a keyword. The semicolons in a statement's strings and comments precede none.
var separator = regexp.MustCompile(`; (?i:begin|set|lock|select|with|insert|update|delete|commit|rollback)\b`)

// statementsIn returns how many statements one text of the log has.
func statementsIn(text string) int { return 1 + len(separator.FindAllString(text, -1)) }

type purpose int

const (
	forOther purpose = iota
	forCheckpoint
	forStatus
)

// purposeOf classifies a relay's statements by the tables that only they use. A ping precedes another statement on a
// connection that has been idle.
func purposeOf(statement string) purpose {
	switch {
	case strings.Contains(statement, "weir.checkpoints"):
		return forCheckpoint
	case strings.Contains(statement, "pg_replication_slots"), strings.Contains(statement, "inserted_at)"),
		strings.Contains(statement, "d.attention"), strings.Contains(statement, "weir.home"), strings.Contains(statement, "weir.relays"),
		strings.Contains(statement, "RECURSIVE lanes"), strings.Contains(statement, "pg_current_wal_flush_lsn"):
		return forStatus
	}
	return forOther
}
