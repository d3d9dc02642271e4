package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Stop ends the server and removes its folder, unless Options.Keep is set. A second call does nothing.
func (c *Cluster) Stop() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return nil
	}
	c.stopped = true
	if c.opts.Keep {
		return c.shutDown()
	}
	// The data is deleted next, so it needs no last checkpoint.
	if err := c.end(syscall.SIGQUIT, syscall.SIGKILL); err != nil {
		return err
	}
	return c.folder.remove()
}

// Restart ends the server if it is running (fast shutdown), and starts it again on the same port with the same data. It
// returns when the server accepts connections.
func (c *Cluster) Restart(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return fmt.Errorf("restart: %w", ErrStopped)
	}
	if err := c.shutDown(); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	if err := c.launch(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	return nil
}

// shutdownPatience is how long the server may take to end after each signal. A fast shutdown waits for logical
// walsenders whose client doesn't confirm, in the worst case for ever. At an immediate one, the postmaster kills
// backends that take longer than five seconds.
const shutdownPatience = 10 * time.Second

// ShutDown ends the server in order. Restart starts it again.
func (c *Cluster) ShutDown() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shutDown()
}

// Crash shuts the server down immediately (SIGQUIT): connections break, nothing is flushed, and the next start recovers
// from the WAL.
func (c *Cluster) Crash() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.end(syscall.SIGQUIT, syscall.SIGKILL)
}

// Kill ends the postmaster and its backends with SIGKILL, as the kernel does when memory runs out.
func (c *Cluster) Kill() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.server == nil || !c.server.running() {
		return nil
	}
	postmaster := c.server.cmd.Process.Pid
	// It is halted first, so that it starts no new backends meanwhile.
	if err := halt(postmaster); err != nil {
		return fmt.Errorf("halt postmaster: %w", err)
	}
	backends, err := children(postmaster)
	if err != nil {
		return errors.Join(err, c.end(syscall.SIGKILL))
	}
	err = c.end(syscall.SIGKILL)
	for _, pid := range backends {
		if killErr := kill(pid); killErr != nil && !errors.Is(killErr, syscall.ESRCH) {
			err = errors.Join(err, fmt.Errorf("kill backend %d: %w", pid, killErr))
		}
	}
	// A new postmaster refuses to start beside backends of the old one.
	return errors.Join(err, waitGone(backends))
}

// shutDown tries a fast shutdown, and an immediate one if that takes too long.
func (c *Cluster) shutDown() error { return c.end(syscall.SIGINT, syscall.SIGQUIT, syscall.SIGKILL) }

// end sends the postmaster one signal after the other until it has ended.
func (c *Cluster) end(signals ...os.Signal) error {
	if c.server == nil || !c.server.running() {
		return nil
	}
	for _, sig := range signals {
		if err := c.signal(sig); err != nil {
			return err
		}
		patience := time.NewTimer(shutdownPatience)
		defer patience.Stop()
		select {
		case <-c.server.done:
			return nil
		case <-patience.C:
		}
	}
	return fmt.Errorf("postmaster %d is still there %s after %v",
		c.server.cmd.Process.Pid, units.Duration(shutdownPatience), signals[len(signals)-1])
}

func (c *Cluster) signal(sig os.Signal) error {
	if err := c.server.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal postmaster with %v: %w", sig, err)
	}
	return nil
}

func waitGone(pids []int) error {
	deadline := time.NewTimer(shutdownPatience)
	defer deadline.Stop()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for _, pid := range pids {
		for alive(pid) {
			select {
			case <-tick.C:
			case <-deadline.C:
				return fmt.Errorf("process %d is still there %s after SIGKILL", pid, units.Duration(shutdownPatience))
			}
		}
	}
	return nil
}

const (
	readyTimeout  = time.Minute // recovery after Kill may have to replay much WAL
	pollInterval  = 5 * time.Millisecond
	logTailLength = 4096
)

// waitReady waits until the server responds to a query. It returns an error with the end of the server's log if the
// server has ended, or if the deadline has passed.
func (c *Cluster) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout,
		fmt.Errorf("server accepts no connection after %s", units.Duration(readyTimeout)))
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := c.ask(ctx, nil, ";")
		if err == nil {
			return nil
		}
		select {
		case <-c.server.done:
			return fmt.Errorf("server ended at its start: %w; its log ends:\n%s", c.server.err, c.LogTail())
		case <-ctx.Done():
			return fmt.Errorf("wait for the server: %w; its log ends:\n%s", errors.Join(context.Cause(ctx), err), c.LogTail())
		case <-tick.C:
		}
	}
}

// ask runs a statement on a new connection, and reads its only value, unless value is nil.
func (c *Cluster) ask(ctx context.Context, value any, sql string, args ...any) error {
	conn, err := pgx.Connect(ctx, c.URL("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	if value == nil {
		_, err = conn.Exec(ctx, sql, args...)
		return err
	}
	return conn.QueryRow(ctx, sql, args...).Scan(value)
}

// LogTail returns the last kilobytes of the server's log, for error messages.
func (c *Cluster) LogTail() string {
	f, err := c.folder.root.Open(logName)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > logTailLength {
		if _, err := f.Seek(-logTailLength, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	tail, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	return string(tail)
}

// Set changes a setting (ALTER SYSTEM), reloads the configuration, and returns when new sessions have the new value.
// Some settings also need a Restart.
func (c *Cluster) Set(ctx context.Context, name, value string) error {
	statement := "ALTER SYSTEM SET " + pgx.Identifier{name}.Sanitize() + " = '" + strings.ReplaceAll(value, "'", "''") + "'"
	if err := c.reload(ctx, statement); err != nil {
		return fmt.Errorf("set %s: %w", name, err)
	}
	return nil
}

// WriteFile puts a file into the data directory, which only the server may read.
func (c *Cluster) WriteFile(name string, text []byte) error {
	return c.folder.hand(dataName+"/"+name, string(text))
}

func (c *Cluster) reload(ctx context.Context, statement string) error {
	const loaded = "SELECT pg_conf_load_time()"
	var before, now time.Time
	if err := c.ask(ctx, &before, loaded); err != nil {
		return err
	}
	for _, sql := range []string{statement, "SELECT pg_reload_conf()"} {
		if err := c.ask(ctx, nil, sql); err != nil {
			return err
		}
	}
	// A new session has the postmaster's current values.
	return wait.Until(ctx, pollInterval, func() (bool, error) {
		err := c.ask(ctx, &now, loaded)
		return now.After(before), err
	})
}
