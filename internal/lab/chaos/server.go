package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// Server is one of the Postgres clusters of make chaos. A copy of its files is another Server.
type Server struct {
	name  string
	dir   string // the data directory, owned by postgres
	log   string // not owned by postgres
	port  int
	clock *Clock
	*Process
}

// Clock is the time of Postgres and of the provider. It begins days in the past and ends in the present, because weir
// itself, a static binary, can't be given another clock.
type Clock struct{ behind atomic.Int64 }

// Now returns the time of Postgres and the provider.
func (c *Clock) Now() time.Time { return time.Now().Add(-time.Duration(c.behind.Load())) }

// Leap moves the clock. A running Postgres keeps the clock with which it was started.
func (c *Clock) Leap(d time.Duration) { c.behind.Add(-int64(d)) }

// faketime returns the environment that gives a process this clock, by Debian's libfaketime.
func (c *Clock) faketime() []string {
	behind := time.Duration(c.behind.Load())
	if behind == 0 {
		return nil
	}
	return []string{
		"LD_PRELOAD=" + libfaketime,
		fmt.Sprintf("FAKETIME=%+d", -int64(behind/time.Second)),
		"FAKETIME_DONT_FAKE_MONOTONIC=1",
		"NO_FAKE_STAT=1",
	}
}

// sweep removes the files that libfaketime leaves in shared memory for killed processes: one for each, named by its pid.
func sweep() {
	for _, prefix := range []string{"/dev/shm/faketime_shm_", "/dev/shm/sem.faketime_sem_"} {
		left, _ := filepath.Glob(prefix + "*")
		for _, name := range left {
			if _, err := os.Stat("/proc/" + strings.TrimPrefix(name, prefix)); err != nil {
				_ = os.Remove(name)
			}
		}
	}
}

// libfaketime is where Debian puts it.
const libfaketime = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"

const (
	binaries = "/usr/lib/postgresql/15/bin/"
	password = "chaos"
)

// settings are those that docs/install.md requires, and those that make a small cluster fast.
const settings = `
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
wal_level = logical
max_replication_slots = 10
max_wal_senders = 10
max_slot_wal_keep_size = 1GB
shared_buffers = 32MB
max_wal_size = 256MB
wal_keep_size = 64MB
hot_standby = on
fsync = off
dynamic_shared_memory_type = mmap
log_min_messages = warning
`

// initialise creates the files of a cluster, once for all seeds.
func initialise(dir string) error {
	secret := dir + ".password"
	if err := os.WriteFile(secret, []byte(password), 0o644); err != nil {
		return err
	}
	if err := own(dir); err != nil {
		return err
	}
	err := command("postgres", nil, binaries+"initdb", "-D", dir, "-U", "postgres", "-A", "scram-sha-256",
		"--pwfile", secret, "--wal-segsize", "1", "-E", "UTF8", "--locale", "C.UTF-8", "--no-sync")
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, "postgresql.conf"), os.O_APPEND|os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(settings)
	return err
}

// own creates a directory that belongs to postgres.
func own(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if c := credential("postgres"); c != nil {
		return os.Chown(dir, int(c.Uid), int(c.Gid))
	}
	return nil
}

// copyFrom copies the files of a stopped cluster.
func (s *Server) copyFrom(dir string) error {
	if err := command("", nil, "cp", "-a", dir, s.dir); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(s.dir, "postmaster.pid"))
}

// start starts the cluster with the clock's current time, and waits until it responds.
func (s *Server) start() (err error) {
	if s.port == 0 {
		if s.port, err = freePort(); err != nil {
			return err
		}
	}
	s.Process, err = start(s.log, "postgres", s.clock.faketime(), binaries+"postgres", "-D", s.dir, "-p", fmt.Sprint(s.port))
	if err != nil {
		return err
	}
	return s.ready()
}

func (s *Server) ready() error {
	deadline := time.Now().Add(20 * time.Second)
	for {
		_, err := s.query("postgres", "SELECT 1")
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) || !s.running() {
			return fmt.Errorf("%s doesn't respond: %w\n%s", s.name, err, s.lastWords())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// crash ends the cluster like a power failure.
func (s *Server) crash() {
	s.stop(syscall.SIGQUIT, 5*time.Second)
}

func (s *Server) close() { s.stop(syscall.SIGINT, 10*time.Second) }

func (s *Server) address() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

func (s *Server) dsn(database string) string { return dsn("postgres", s.port, database) }

func dsn(role string, port int, database string) string {
	return fmt.Sprintf("postgres://%s:%s@127.0.0.1:%d/%s?sslmode=disable&connect_timeout=5", role, password, port, database)
}

// query runs statements as the superuser, and returns the text columns of the last one.
func (s *Server) query(database, sql string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.dsn(database))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return nil, err
	}
	var rows [][]string
	for _, row := range results[len(results)-1].Rows {
		texts := make([]string, len(row))
		for i, value := range row {
			texts[i] = string(value)
		}
		rows = append(rows, texts)
	}
	return rows, nil
}

// until repeats a query until its first column has the expected value.
func (s *Server) until(database, sql, want string) error {
	deadline := time.Now().Add(15 * time.Second)
	for {
		rows, err := s.query(database, sql)
		if err == nil && len(rows) > 0 && rows[0][0] == want {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("%s: %s is still %v, not %s\n%s", s.name, sql, rows, want, s.lastWords()), err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}
