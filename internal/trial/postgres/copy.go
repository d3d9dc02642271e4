package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Restore takes a base backup, and starts it as a separate server. If the settings contain a recovery target, the new
// server recovers up to there, from the log of c as if from an archive; recovery_target_name is a restore point that
// Restore creates after the backup. Restore returns when the copy accepts writes. Here and in the other methods,
// settings are added to those of c.
func (c *Cluster) Restore(ctx context.Context, settings map[string]string) (*Cluster, error) {
	settings = maps.Clone(settings)
	for name := range settings {
		if strings.HasPrefix(name, "recovery_target") {
			settings["restore_command"] = `cp "` + filepath.Join(c.dataDir(), "pg_wal") + `/%f" "%p"`
			settings["recovery_target_action"] = "promote"
		}
	}
	return c.copy(ctx, "restore", settings, func(s *Cluster) error {
		if err := c.backup(ctx, s); err != nil || settings["restore_command"] == "" {
			return err
		}
		if err := c.restorePoint(ctx, settings["recovery_target_name"]); err != nil {
			return err
		}
		return s.touch(ctx, "recovery.signal")
	})
}

// Clone copies the files of a stopped server, as a snapshot of its volume would, and starts the copy. With
// primary_conninfo among the settings, the copy is a standby.
func (c *Cluster) Clone(ctx context.Context, settings map[string]string) (*Cluster, error) {
	return c.copy(ctx, "clone", settings, func(s *Cluster) error {
		if c.server.running() {
			return errors.New("the server is running, so its files aren't consistent: stop it first")
		}
		err := s.copyFiles(ctx, c.Files())
		if err != nil || settings["primary_conninfo"] == "" {
			return err
		}
		return s.touch(ctx, "standby.signal")
	})
}

// Files is what another process needs to copy a server: see Options.From.
type Files struct {
	Data     string // the data folder
	Password string // the superuser's
}

// Files returns the server's files. They are consistent after ShutDown, and gone after Stop.
func (c *Cluster) Files() Files { return Files{Data: c.dataDir(), Password: c.password} }

func (c *Cluster) copyFiles(ctx context.Context, from Files) error {
	c.password = from.Password
	return run(ctx, c.as, c.folder.path, nil, "cp", "-Rp", from.Data+"/.", c.dataDir())
}

// Upgrade moves the data of a stopped server to a new server with pg_upgrade, and starts that.
func (c *Cluster) Upgrade(ctx context.Context, to Binaries) (*Cluster, error) {
	return c.copy(ctx, "upgrade", nil, func(s *Cluster) error {
		s.bin = to
		var alike []string
		if to.Major >= 18 && c.bin.Major < 18 { // 18 has checksums by default, but pg_upgrade needs the same setting in both
			alike = append(alike, "--no-data-checksums")
		}
		if err := s.initdb(ctx, alike...); err != nil {
			return err
		}
		work := filepath.Join(s.dataDir(), "upgrade") // pg_upgrade writes to its working directory
		if err := run(ctx, s.as, s.dataDir(), nil, "mkdir", work); err != nil {
			return err
		}
		// pg_upgrade doesn't read the configuration, and a server with logical slots needs this wal_level to start.
		err := run(ctx, s.as, work, []string{"PGPASSWORD=" + c.password}, to.Path("pg_upgrade"), "--username", "postgres", "--old-options", "-c wal_level=logical",
			"--old-bindir", c.bin.Dir, "--new-bindir", to.Dir, "--old-datadir", c.dataDir(), "--new-datadir", s.dataDir(), "--socketdir", work)
		return errors.Join(err, run(ctx, s.as, s.dataDir(), nil, "rm", "-r", work))
	})
}

// Subscribe turns a standby of primary into an independent server that subscribes to one of its databases
// (pg_createsubscriber, Postgres 17 or later).
func (c *Cluster) Subscribe(ctx context.Context, primary *Cluster, database string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.shutDown(); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	publisher := fmt.Sprintf("host=127.0.0.1 port=%d user=postgres dbname=%s password=%s", primary.port, database, primary.password)
	err := run(ctx, c.as, c.dataDir(), []string{"PGPASSWORD=" + c.password}, c.bin.Path("pg_createsubscriber"), "--pgdata", c.dataDir(),
		"--config-file", filepath.Join(c.folder.path, configName), "--database", database, "--publisher-server", publisher,
		"--subscriber-username", "postgres", "--subscriber-port", strconv.Itoa(c.port), "--socketdir", c.dataDir(), "--subscription", database,
		"--publication", database)
	if err == nil {
		err = c.launch(ctx)
	}
	if err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	return nil
}

// copy creates a server, calls fill to copy the data, and starts the server on a port of its own.
func (c *Cluster) copy(ctx context.Context, what string, settings map[string]string, fill func(s *Cluster) error) (*Cluster, error) {
	opts := c.opts
	opts.Binaries = c.bin
	opts.Settings = maps.Clone(c.opts.Settings)
	if opts.Settings == nil {
		opts.Settings = map[string]string{}
	}
	maps.Copy(opts.Settings, settings)
	s, err := newCluster(ctx, opts)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	s.password = c.password
	if err = fill(s); err == nil {
		err = s.startOnFreePort(ctx)
	}
	if err == nil && settings["restore_command"] != "" {
		err = s.recovered(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, errors.Join(err, s.Stop()))
	}
	return s, nil
}

// restorePoint creates a restore point, unless name is "", and has the server write the log up to it.
func (c *Cluster) restorePoint(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	return c.ask(ctx, nil, "SELECT pg_create_restore_point($1), pg_switch_wal()", name)
}

// touch creates an empty file in the data folder, as its owner.
func (c *Cluster) touch(ctx context.Context, name string) error {
	return run(ctx, c.as, c.folder.path, nil, "touch", filepath.Join(c.dataDir(), name))
}

// recovered waits until the recovery has reached its target.
func (c *Cluster) recovered(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	err := wait.Until(ctx, pollInterval, func() (done bool, err error) {
		err = c.ask(ctx, &done, "SELECT NOT pg_is_in_recovery()")
		return done, err
	})
	if ctx.Err() != nil {
		return fmt.Errorf("the recovery has not ended after %s; the log ends:\n%s", units.Duration(readyTimeout), c.LogTail())
	}
	return err
}

// Has reports whether the installation has a program: some packages contain only the server.
func (b Binaries) Has(program string) bool {
	_, err := os.Stat(b.Path(program))
	return err == nil
}

// Standby copies the cluster, and starts the copy as its streaming replica, on a port of its own. Stopping one doesn't
// stop the other. The settings are added to the primary's Options.Settings.
func (c *Cluster) Standby(ctx context.Context, settings map[string]string) (*Cluster, error) {
	follow := maps.Clone(settings)
	if follow == nil {
		follow = map[string]string{}
	}
	follow["primary_conninfo"] = fmt.Sprintf("host=127.0.0.1 port=%d user=postgres password=%s", c.port, c.password)
	return c.copy(ctx, "start standby", follow, func(s *Cluster) error {
		return errors.Join(c.backup(ctx, s), s.touch(ctx, "standby.signal"))
	})
}

// Promote promotes a standby, and returns when it accepts writes.
func (c *Cluster) Promote(ctx context.Context) error {
	var promoted bool
	if err := c.ask(ctx, &promoted, "SELECT pg_promote(wait => true)"); err != nil {
		return fmt.Errorf("promote: %w", err)
	}
	if !promoted {
		return fmt.Errorf("promote: still a standby after pg_promote's minute; its log ends:\n%s", c.LogTail())
	}
	return nil
}

// backup copies a base backup of c into the data folder of s, with the log that it needs. It asks the server itself, as
// pg_basebackup does: some packages contain the server without that program.
func (c *Cluster) backup(ctx context.Context, s *Cluster) error {
	conn, err := pgconn.Connect(ctx, c.URL("postgres")+"&replication=true")
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	unpack := exec.Command("tar", "--extract", "--file", "-", "--directory", s.dataDir())
	unpack.Dir = s.folder.path
	archive, err := unpack.StdinPipe()
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	unpacking, err := startProcess(unpack, s.as)
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	_, err = conn.CopyTo(ctx, archived{archive}, "BASE_BACKUP (CHECKPOINT 'fast', WAL true)")
	_ = archive.Close() // tar reports whether the archive was complete
	<-unpacking.done
	if err = errors.Join(err, unpacking.err); err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	return nil
}

// archived writes the archive in a backup's messages, whose first byte says what they contain.
// https://www.postgresql.org/docs/current/protocol-replication.html, BASE_BACKUP
type archived struct{ to io.Writer }

func (a archived) Write(message []byte) (int, error) {
	if message[0] == 'd' {
		if _, err := a.to.Write(message[1:]); err != nil {
			return 0, err
		}
	}
	return len(message), nil
}
