package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// MeasureIdle counts the statements that an idle relay sends, by the server's log. The relay delivers items first, so
// that its start doesn't count.
func MeasureIdle(ctx context.Context, o IdleOptions) (_ *Idle, err error) {
	if o.URL != "" {
		return nil, ErrPrivateOnly
	}
	settings := map[string]string{"log_statement": "all", "log_line_prefix": "%a|"}
	maps.Copy(settings, o.Settings)
	o.Settings = settings
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	relay, err := r.start(ctx, relay{lane: nullLane()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	r.step("delivering first")
	if _, err := r.produce(ctx, weirLane, "before", 500, 500, 1); err != nil {
		return nil, err
	}
	err = relay.Await(ctx, func() (bool, error) {
		n, err := r.openItems(ctx, weirLane)
		return n == 0, err
	})
	if err != nil {
		return nil, err
	}
	// The checkpoint of those items, and everything else that follows at once, doesn't count as idle.
	if err := wait.For(ctx, 3*time.Second); err != nil {
		return nil, err
	}
	r.step(fmt.Sprintf("idle for %v", o.Duration))
	before, err := relay.Cost()
	if err != nil {
		return nil, err
	}
	spent := tab{server: r.server}
	if err := spent.on(ctx); err != nil {
		return nil, err
	}
	log, err := openLog(r.cluster.Log())
	if err != nil {
		return nil, err
	}
	defer log.close()
	if err := wait.For(ctx, o.Duration); err != nil {
		return nil, err
	}
	statements, err := log.statements()
	if err != nil {
		return nil, err
	}
	after, err := relay.Cost()
	if err != nil {
		return nil, err
	}
	spent.relayed(before, after)
	if err := spent.off(ctx, 0); err != nil {
		return nil, err
	}
	return idleReport(statements, o.Duration, spent.expense()), nil
}

// IdleOptions set how long the relay is idle.
type IdleOptions struct {
	Options
	Duration time.Duration
}

// Idle is how many statements an idle relay sends to the database, a minute.
type Idle struct {
	Seconds    float64  `json:"seconds"`
	Checkpoint float64  `json:"checkpoint_per_minute"` // the checkpoint's own
	Status     float64  `json:"status_per_minute"`     // checks of the slot, the oldest open item and the items that need attention
	Other      float64  `json:"other_per_minute"`
	Others     []string `json:"others"` // the texts of the latter
	Goal       float64  `json:"goal"`   // of Other
	Met        bool     `json:"met"`
	Expense    Expense  `json:"expense"`
}

// ErrPrivateOnly is returned if a measurement needs the server's own log. Test with errors.Is.
var ErrPrivateOnly = errors.New("idle reads the server's own log, so it needs a private cluster: leave out the database")

func idleReport(statements []string, took time.Duration, spent Expense) *Idle {
	i := &Idle{Seconds: took.Seconds(), Others: []string{}, Expense: spent}
	a := 1 / took.Minutes()
	for _, s := range statements {
		switch purposeOf(s) {
		case forCheckpoint:
			i.Checkpoint += a
		case forStatus:
			i.Status += a
		default:
			i.Other += a
			i.Others = append(i.Others, s)
		}
	}
	i.Met = i.Other <= i.Goal
	return i
}

// serverLog reads a server's log from the end that it had when it was opened.
type serverLog struct{ file *os.File }

func openLog(path string) (*serverLog, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the server's log: %w", err)
	}
	if _, err := f.Seek(0, io.SeekEnd); err != nil {
		f.Close()
		return nil, fmt.Errorf("read the server's log: %w", err)
	}
	return &serverLog{f}, nil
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
		text, ok := statement(rest)
		foreign = ok && application != applicationName && application != ""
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
