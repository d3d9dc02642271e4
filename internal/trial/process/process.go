package process

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Relay is a relay that runs as a separate process.
type Relay struct {
	listen  string
	command *exec.Cmd
	done    chan struct{}
	err     error // valid after done
}

// Options say how weir is run, as a relay or for a command.
type Options struct {
	Program string    // weir's executable
	Config  string    // its configuration file
	Home    string    // the folder for HOME
	Listen  string    // http.listen in Config
	Log     io.Writer // receives its output
	Args    []string  // more arguments of `weir run`
	Env     []string  // more variables than HOME and those that keep it on this machine
}

// Start runs a relay.
func Start(o Options) (*Relay, error) {
	command := o.Command(context.Background(), append([]string{"run", "--config", o.Config}, o.Args...)...)
	command.Stdout, command.Stderr = o.Log, o.Log
	return launch(command, o.Listen)
}

// StartListening is Start with a free address in place of http.listen.
func StartListening(o Options) (_ *Relay, err error) {
	if o.Listen, err = FreeAddress(); err != nil {
		return nil, err
	}
	o.Args = append(o.Args, "--set", "http.listen="+o.Listen)
	return Start(o)
}

// Command returns a command of the program, with its environment.
func (o Options) Command(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, o.Program, args...)
	// No request for loopback takes a proxy, so this one stops only a process that falls back on a real provider.
	command.Env = append([]string{"HOME=" + o.Home, "HTTPS_PROXY=http://127.0.0.1:1", "AWS_EC2_METADATA_DISABLED=true"}, o.Env...)
	return command
}

// Run runs a command in Home, where it finds weir.yaml, and returns all that it has printed.
func (o Options) Run(ctx context.Context, args ...string) (_ string, err error) {
	command := o.Command(ctx, args...)
	command.Dir = o.Home
	if command.Path, err = filepath.Abs(command.Path); err != nil { // or it would count from Home
		return "", err
	}
	out, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("weir %s: %w\n%s", args[0], err, out)
	}
	return string(out), err
}

var previewToken = regexp.MustCompile(`--token (\S+)`)

// Migrate runs weir migrate up, and confirms the settings that it first previews.
func (o Options) Migrate(ctx context.Context) error {
	preview, err := o.Run(ctx, "migrate", "up") // a preview exits with 3
	if token := previewToken.FindStringSubmatch(preview); token != nil {
		_, err = o.Run(ctx, "migrate", "up", "--yes", "--token", token[1])
	}
	return err
}

// StartOther runs another program than weir, which a benchmark compares it with. It has no status and no metrics.
func StartOther(command *exec.Cmd) (*Relay, error) { return launch(command, "") }

func launch(command *exec.Cmd, listen string) (*Relay, error) {
	dieWithParent(command)
	r := &Relay{listen: listen, command: command, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		// The signal is sent when the thread that started the process ends, so this thread must live as long.
		runtime.LockOSThread()
		err := command.Start()
		started <- err
		if err == nil {
			r.err = command.Wait()
			close(r.done)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start the relay: %w", err)
	}
	return r, nil
}

// Kill ends the relay like a crash.
func (r *Relay) Kill() error {
	if err := r.command.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-r.done
	return nil
}

// Signal sends the relay a signal, such as SIGSTOP.
func (r *Relay) Signal(s os.Signal) error { return r.command.Process.Signal(s) }

// Stop ends the relay in order.
func (r *Relay) Stop() error {
	if err := r.command.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-r.done:
		return nil
	case <-time.After(10 * time.Second):
		return r.Kill()
	}
}

// Wait waits until the relay has ended, and returns an error unless its exit code is 0.
func (r *Relay) Wait() error {
	<-r.done
	return r.err
}

// Ended returns nil while the relay runs.
func (r *Relay) Ended() error {
	select {
	case <-r.done:
		return fmt.Errorf("the relay has ended: %v: see its log above", r.err)
	default:
		return nil
	}
}

// Streams reports whether the relay reads the WAL.
func (r *Relay) Streams(ctx context.Context) bool {
	s, err := r.Status(ctx)
	return err == nil && s.Stream.Mode == "streaming"
}

// AwaitStreaming waits until the relay streams.
func (r *Relay) AwaitStreaming(ctx context.Context) error {
	return r.Await(ctx, func() (bool, error) { return r.Streams(ctx), nil })
}

// Database is a pool, a connection or a transaction.
type Database interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// AwaitTrue polls a query while the relay runs, until it returns true.
func (r *Relay) AwaitTrue(ctx context.Context, db Database, sql string, args ...any) error {
	return r.Await(ctx, func() (yes bool, err error) {
		err = db.QueryRow(ctx, sql, args...).Scan(&yes)
		return yes, err
	})
}

// Await polls a condition while the relay runs.
func (r *Relay) Await(ctx context.Context, condition func() (bool, error)) error {
	return r.AwaitEvery(ctx, 20*time.Millisecond, condition)
}

// AwaitEvery is Await with another interval.
func (r *Relay) AwaitEvery(ctx context.Context, interval time.Duration, condition func() (bool, error)) error {
	return wait.Until(ctx, interval, func() (bool, error) {
		if err := r.Ended(); err != nil {
			return false, err
		}
		return condition()
	})
}

// FreeAddress returns a loopback address on which nobody listens.
func FreeAddress() (string, error) {
	port, err := postgres.FreePort()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("127.0.0.1:%d", port), nil
}

// Status is the part of /status that this package needs.
type Status struct {
	Stream struct {
		Mode     string
		Reason   string
		LagBytes uint64 `json:"lag_bytes"`
	} `json:"stream"`
}

// Status returns the relay's status.
func (r *Relay) Status(ctx context.Context) (s Status, err error) {
	body, err := r.get(ctx, "/status")
	if err != nil {
		return s, err
	}
	defer body.Close()
	return s, json.NewDecoder(body).Decode(&s)
}

// Metric returns the sum of a metric over the series whose labels contain label, "" for all.
func (r *Relay) Metric(ctx context.Context, name, label string) (sum float64, err error) {
	all, err := r.Metrics(ctx)
	for series, value := range all {
		labels, ok := strings.CutPrefix(series, name)
		if ok && (labels == "" || labels[0] == '{') && strings.Contains(labels, label) {
			sum += value
		}
	}
	return sum, err
}

// Metrics returns the values of one scrape, by each series' name and labels.
func (r *Relay) Metrics(ctx context.Context) (map[string]float64, error) {
	body, err := r.get(ctx, "/metrics")
	if err != nil {
		return nil, err
	}
	defer body.Close()
	all := map[string]float64{}
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		line := lines.Text()
		space := strings.LastIndexByte(line, ' ')
		if space < 0 || line[0] == '#' {
			continue
		}
		if all[line[:space]], err = strconv.ParseFloat(line[space+1:], 64); err != nil {
			return nil, fmt.Errorf("metric %s: %w", line[:space], err)
		}
	}
	return all, lines.Err()
}

func (r *Relay) get(ctx context.Context, path string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.listen+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("ask the relay for %s: %s", path, response.Status)
	}
	return response.Body, nil
}
