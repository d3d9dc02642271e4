package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Pooler is a private PgBouncer, which ends with the process that started it.
type Pooler struct {
	port    int
	folder  *folder
	process *process
}

// poolerName is the name of PgBouncer's program and files.
const poolerName = "pgbouncer"

// PoolerOptions configures a pooler.
type PoolerOptions struct {
	Server   string            // address of the server, host:port
	Mode     string            // pool_mode: session, transaction or statement
	Users    map[string]string // who may connect, with their passwords
	Settings map[string]string // more settings for pgbouncer.ini
}

// FindPooler returns the path of PgBouncer.
//
// Errors: ErrNoPooler.
func FindPooler() (string, error) {
	for _, name := range []string{poolerName, "/usr/sbin/" + poolerName} { // where Debian installs it, which isn't on every PATH
		if program, err := exec.LookPath(name); err == nil {
			return program, nil
		}
	}
	return "", ErrNoPooler
}

// StartPooler starts a PgBouncer, and returns when it accepts connections. It sets only what Debian's defaults leave
// open: weir has to work with poolers as they are.
//
// Errors: ErrNoPooler.
func StartPooler(ctx context.Context, o PoolerOptions) (*Pooler, error) {
	program, err := FindPooler()
	if err != nil {
		return nil, err
	}
	as, err := serverAccount() // PgBouncer refuses to run as root too
	if err != nil {
		return nil, err
	}
	p := &Pooler{}
	if p.folder, err = newFolder(Options{}, as); err != nil {
		return nil, err
	}
	if err := p.start(ctx, program, as, o); err != nil {
		return nil, errors.Join(fmt.Errorf("start PgBouncer: %w", err), p.Stop())
	}
	return p, nil
}

func (p *Pooler) start(ctx context.Context, program string, as account, o PoolerOptions) (err error) {
	if p.port, err = FreePort(); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(o.Server)
	if err != nil {
		return err
	}
	config, users := filepath.Join(p.folder.path, poolerName+".ini"), filepath.Join(p.folder.path, "users")
	var text strings.Builder
	text.WriteString(fmt.Sprintf(`[databases]
* = host=%s port=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %s
pool_mode = %s
default_pool_size = 40
max_client_conn = 1000
`, host, port, p.port, users, o.Mode))
	for _, name := range slices.Sorted(maps.Keys(o.Settings)) {
		text.WriteString(name + " = " + o.Settings[name] + "\n")
	}
	quote := strings.NewReplacer(`"`, `""`)
	var known strings.Builder
	for _, name := range slices.Sorted(maps.Keys(o.Users)) {
		fmt.Fprintf(&known, "\"%s\" \"%s\"\n", quote.Replace(name), quote.Replace(o.Users[name]))
	}
	if err := errors.Join(p.folder.hand(filepath.Base(config), text.String()), p.folder.hand(filepath.Base(users), known.String())); err != nil {
		return err
	}
	log, err := p.folder.root.OpenFile(poolerName+".log", os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(program, config)
	cmd.Dir = p.folder.path
	cmd.Stdout, cmd.Stderr = log, log
	if p.process, err = startProcess(cmd, as); err != nil {
		return err
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", p.Address())
		if err == nil {
			return conn.Close()
		}
		select {
		case <-ctx.Done():
		case <-p.process.done:
		case <-tick.C:
			continue
		}
		said, _ := os.ReadFile(log.Name())
		return fmt.Errorf("it doesn't listen: %w\n%s", errors.Join(err, context.Cause(ctx)), said)
	}
}

// Address returns the address on which the pooler listens, host:port.
func (p *Pooler) Address() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.port)) }

// Stop ends the pooler at once and removes its files.
func (p *Pooler) Stop() error {
	var err error
	if p.process != nil {
		if err = p.process.cmd.Process.Kill(); errors.Is(err, os.ErrProcessDone) {
			err = nil
		}
		<-p.process.done
	}
	return errors.Join(err, p.folder.remove())
}
