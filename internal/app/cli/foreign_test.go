package cli

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// babbler returns every request, and then says more on the idle connection, which net/http writes to the standard logger.
func babbler(t *testing.T, more string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for in := bufio.NewReader(conn); ; {
					r, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					io.Copy(io.Discard, r.Body) //nolint:errcheck // the next read tells
					const body = `{"object": "list", "data": [], "has_more": false}`
					fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
					time.AfterFunc(50*time.Millisecond, func() { io.WriteString(conn, more) }) //nolint:errcheck // once the answer is read
				}
			}()
		}
	}()
	return "http://" + l.Addr().String()
}

// Nothing writes to standard error but weir's logger. What net/http says of stray answers is a record without
// what they hold, and so is the dump of a process that is told to quit.
func TestForeignLines(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	const stray = "HTTP/1.1 200 OK\r\nContent-Length: 40\r\n\r\n{\"client_secret\": \"Grhk4xyzzy\"}"
	var said output
	command := exec.CommandContext(t.Context(), os.Args[0], "run")
	command.Dir, command.Stdout, command.Stderr = t.TempDir(), io.Discard, &said
	command.Env = append(way(t, db.URL()), "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_STRIPE_URL="+babbler(t, stray),
		"WEIR_STRIPE_KEY=sk_test_Usable99usable99", "WEIR_HTTP_LISTEN=127.0.0.1:0", "WEIR_LOG_FORMAT=json", "WEIR_LOG_LEVEL=debug")
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { command.Wait(); close(ended) }() //nolint:errcheck // what it says is checked
	await := func(text string) {
		t.Helper()
		pgtest.Eventually(t, 30*time.Second, func() error {
			if !strings.Contains(said.String(), text) {
				return fmt.Errorf("want %q in\n%s", text, said.String())
			}
			return nil
		})
	}
	await("Unsolicited response")
	awaitMessage(t, &said, "delivering")
	if err := command.Process.Signal(syscall.SIGQUIT); err != nil {
		t.Fatal(err)
	}
	<-ended
	r := &result{t: t, args: []string{"run"}, stderr: said.String()}
	r.wants(0, "ended by SIGQUIT", "goroutine 1")
	r.parses()
	r.keeps("stray answer", "Grhk4", "Usable99")
}

// Errors before anything runs are records too, where log.format can be found out.
func TestStartupErrorsParse(t *testing.T) {
	t.Parallel()
	file := saved(t.TempDir(), "w.yaml", "log: {format: json}\npolicy: {leese: 1m}\n")
	for _, tt := range []struct {
		env  string
		args []string
		want string
	}{
		{"WEIR_LOG_FORMAT=json", []string{"run"}, "no database"},
		{"WEIR_LOG_FORMAT=json", []string{"run", "--nope"}, "unknown flag: --nope"},
		{"WEIR_LOG_FORMAT=json", []string{"rnu"}, "did you mean run?"},
		{"WEIR_LOG_FORMAT=json", []string{"run", "--config", "gone.yaml"}, "gone.yaml"},
		{"", []string{"run", "--config", file}, "did you mean lease?"},
		{"", []string{"run", "--set", "log.format=json", "--set", "policy.lease=x"}, "is not a duration"},
		{"WEIR_DATABASE_URL=postgres://u:Grhk4@127.0.0.1:1/d", []string{"list", "--set", "log.format=json"}, "connection refused"},
	} {
		r := program(t, []string{tt.env}, tt.args...)
		if r.code == exitOK || !strings.Contains(r.stderr, tt.want) {
			t.Errorf("weir %s: %d, want %q in %s", tt.args, r.code, tt.want, r.stderr)
		}
		r.parses()
	}
}

// explosive panics when it is read.
type explosive struct{}

func (explosive) Read([]byte) (int, error) { panic("postgres://u:Grhk4xyzzy@h/d") }

// A panic is a record too, and keeps what it was about to itself.
func TestPanicParses(t *testing.T) {
	t.Parallel()
	var stdout, stderr bytes.Buffer
	code := run(t.Context(), []string{"enqueue", "--dry-run", "--format", "ndjson", "-"}, explosive{}, &stdout, &stderr, []string{"WEIR_LOG_FORMAT=json"})
	r := &result{t, []string{"enqueue"}, code, stdout.String(), stderr.String()}
	r.wants(exitFailed, "weir has panicked", "explosive")
	r.parses()
	r.keeps("password", "Grhk4")
}

// mined is standard error that blows up whoever writes text to it, once.
type mined struct {
	text string
	off  atomic.Bool
}

func (m *mined) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(m.text)) && !m.off.Swap(true) {
		panic("postgres://u:Grhk4xyzzy@h/d\nis a line of its own")
	}
	return os.Stderr.Write(p)
}

// A panic in any goroutine of a running relay ends the process with one record, and keeps secrets to itself.
func TestPanicInTheRunningRelay(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for where, text := range map[string]string{
		"the command": `"listening"`,
		"a lane":      `"delivering"`,
		"the stream":  `"replication: streaming`,
	} {
		t.Run(where, func(t *testing.T) {
			db := pgtest.Migrated(t)
			var stderr bytes.Buffer
			command := exec.CommandContext(t.Context(), os.Args[0], "run")
			command.Dir, command.Stdout, command.Stderr = t.TempDir(), io.Discard, &stderr
			command.Env = []string{"WEIR_TEST_PANIC=" + text, "WEIR_DATABASE_URL=" + db.URL(), "WEIR_REPLICATION_SLOT=" + db.Name(),
				"WEIR_STRIPE_URL=http://127.0.0.1:1", "WEIR_STRIPE_KEY=sk_test_Usable99usable99", "WEIR_HTTP_LISTEN=127.0.0.1:0", "WEIR_LOG_FORMAT=json"}
			err := command.Run()
			r := &result{t, []string{"run"}, command.ProcessState.ExitCode(), "", stderr.String()}
			r.wants(exitFailed, "weir has panicked", "mined", "is a line of its own")
			r.parses()
			r.keeps("password", "Grhk4")
			if n := strings.Count(r.stderr, "panicked"); n != 1 {
				t.Errorf("%d records of one panic (%v):\n%s", n, err, r.stderr)
			}
		})
	}
}
