package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Cluster is a private Postgres server. Its methods are safe for concurrent use; those that start or stop the server
// take turns.
type Cluster struct {
	bin      Binaries
	opts     Options
	as       account
	folder   *folder
	password string

	mu      sync.Mutex // held while the server is started or stopped
	port    int        // never changes once Start has returned
	server  *process   // the latest postmaster, which may have ended
	stopped bool       // Stop was called: the folder may be gone
}

// These files are in the cluster's folder, beside its data.
const (
	configName   = "postgresql.conf"
	logName      = "postgres.log"
	passwordName = "password"
)

// Start creates a cluster, and returns when it accepts connections. The context limits the start, not the server's
// life.
func Start(ctx context.Context, opts Options) (*Cluster, error) {
	c, err := newCluster(ctx, opts)
	if err != nil {
		return nil, fmt.Errorf("start private Postgres: %w", err)
	}
	if err := c.create(ctx); err != nil {
		return nil, fmt.Errorf("start private Postgres: %w", errors.Join(err, c.Stop()))
	}
	return c, nil
}

func newCluster(ctx context.Context, opts Options) (*Cluster, error) {
	c := &Cluster{bin: opts.Binaries, opts: opts, password: rand.Text()}
	var err error
	if c.bin.Dir == "" {
		if c.bin, err = Find(ctx); err != nil {
			return nil, err
		}
	}
	if c.as, err = serverAccount(); err != nil {
		return nil, err
	}
	if c.folder, err = newFolder(opts, c.as); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Cluster) create(ctx context.Context) error {
	var err error
	if c.opts.From != nil {
		err = c.copyFiles(ctx, *c.opts.From)
	} else {
		err = c.initdb(ctx)
	}
	if err != nil {
		return err
	}
	return c.startOnFreePort(ctx)
}

func (c *Cluster) initdb(ctx context.Context, more ...string) error {
	// In a file, since other users can read arguments.
	if err := c.folder.hand(passwordName, verifier(c.password)+"\n"); err != nil {
		return err
	}
	err := run(ctx, c.as, c.folder.path, nil, c.bin.Path("initdb"),
		append([]string{"--pgdata", c.dataDir(), "--username", "postgres", "--pwfile", filepath.Join(c.folder.path, passwordName),
			"--auth", "scram-sha-256", "--encoding", "UTF8", "--locale", "C", "--no-sync"}, more...)...)
	return errors.Join(err, c.folder.root.Remove(passwordName))
}

// startOnFreePort tries again if another process takes the port before the server does.
func (c *Cluster) startOnFreePort(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		port, err := FreePort()
		if err != nil {
			return err
		}
		c.port = port
		if err := c.configure(); err != nil {
			return err
		}
		err = c.launch(ctx)
		if err == nil || ctx.Err() != nil || c.server == nil || c.server.running() || portIsFree(port) {
			return err
		}
	}
}

// configure writes the server's configuration. The file is beside the data, where the server's account can't replace
// it.
func (c *Cluster) configure() error {
	var text strings.Builder
	for _, s := range c.settings() {
		text.WriteString(s.String())
	}
	return c.folder.hand(configName, text.String())
}

// launch starts the postmaster, and waits until it responds. The caller holds c.mu.
func (c *Cluster) launch(ctx context.Context) error {
	log, err := c.folder.root.OpenFile(logName, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the server has its own descriptor by then
	cmd := exec.Command(c.bin.Path("postgres"), "-D", c.dataDir(), "-c", "config_file="+filepath.Join(c.folder.path, configName))
	cmd.Dir, cmd.Env = c.folder.path, c.opts.Env
	cmd.Stdout, cmd.Stderr = log, log
	if c.server, err = startProcess(cmd, c.as); err != nil {
		return err
	}
	return c.waitReady(ctx)
}

// Dir returns the path of the cluster's private folder.
func (c *Cluster) Dir() string { return c.folder.path }

// Log returns the path of the server's log.
func (c *Cluster) Log() string { return filepath.Join(c.folder.path, logName) }

// Port returns the TCP port on 127.0.0.1. Restart doesn't change it.
func (c *Cluster) Port() int { return c.port }

// Major returns the server's major version, such as 17.
func (c *Cluster) Major() int { return c.bin.Major }

// URL returns a connection string for one database. It uses TCP on 127.0.0.1, so that a proxy can stand in between. The
// user is a superuser that may replicate. The string contains the password: pass it in a file or in the environment,
// not as an argument.
func (c *Cluster) URL(database string) string {
	u := url.URL{
		Scheme: "postgres",
		User:   url.UserPassword("postgres", c.password),
		Host:   net.JoinHostPort("127.0.0.1", strconv.Itoa(c.port)),
		Path:   "/" + database,
		// While the server is down, anybody may listen on its port and ask for the password in clear.
		RawQuery: "sslmode=disable&require_auth=scram-sha-256",
	}
	return u.String()
}

// PasswordLine returns the cluster's line for a password file, which psql and libpq read (PGPASSFILE).
func (c *Cluster) PasswordLine() string {
	return fmt.Sprintf("127.0.0.1:%d:*:postgres:%s\n", c.port, c.password)
}

func (c *Cluster) dataDir() string { return filepath.Join(c.folder.path, dataName) }

// Options configures a private cluster. The zero value is a durable server with logical decoding.
type Options struct {
	// Binaries is the installation to run. Defaults to what Find finds.
	Binaries Binaries

	// Dir is the folder in which the cluster creates its own folder. Defaults to /dev/shm if that has a gigabyte to
	// spare, else os.TempDir(). In memory, an fsync costs nothing: to measure it, name a folder on a disk.
	Dir string

	// From makes the cluster a copy of a server that is shut down. Defaults to a new one, from initdb.
	From *Files

	// Keep makes Stop leave the folder in place.
	Keep bool

	// NoFsync turns fsync and full_page_writes off. The server is faster, and survives a crash of Postgres, but not of
	// the machine.
	NoFsync bool

	// SharedBuffers is the setting of that name. Defaults to 128MB.
	SharedBuffers string

	// Env has more variables for the server, as in NAME=value.
	Env []string

	// Settings are written last to postgresql.conf, so they take precedence over all other options, but not over Set.
	Settings map[string]string
}

// settings returns the settings in the order in which they are written: the last of a name wins.
func (c *Cluster) settings() []setting {
	list := []setting{
		{"listen_addresses", "127.0.0.1"},
		{"port", strconv.Itoa(c.port)},
		{"unix_socket_directories", ""},
		{"wal_level", "logical"},
		{"max_replication_slots", "20"},
		{"max_wal_senders", "20"},
		{"max_connections", "200"},
		{"synchronous_commit", "on"},
		{"fsync", "on"},
		{"full_page_writes", "on"},
		{"shared_buffers", "128MB"},
		{"log_line_prefix", "%m [%p] %q%d %a "},
		{"timezone", "UTC"},
	}
	if c.opts.NoFsync {
		list = append(list, setting{"fsync", "off"}, setting{"full_page_writes", "off"})
	}
	if c.opts.SharedBuffers != "" {
		list = append(list, setting{"shared_buffers", c.opts.SharedBuffers})
	}
	for _, name := range slices.Sorted(maps.Keys(c.opts.Settings)) {
		list = append(list, setting{name, c.opts.Settings[name]})
	}
	return list
}

type setting struct{ name, value string }

// String returns the setting's line in postgresql.conf. Unlike in SQL, backslashes have to be doubled there too.
func (s setting) String() string {
	return s.name + " = '" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(s.value) + "'\n"
}
