package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/relay"
)

// app holds what the commands share: the streams, the global flags, and the settings, which are loaded when first needed.
type app struct {
	stdin          io.Reader
	stdout, stderr Text      // a redact.Writer and a console, which remove secrets
	terminal       bool      // standard output is a terminal
	screen         io.Writer // standard error itself, for progress and for credentials that weir has generated
	env            []string
	args           []string        // the command line
	types          []exporter.Type // that lanes can have

	secrets *redact.Secrets
	output  *redact.Writer // under stdout
	console *console       // under stderr
	logs    atomic.Pointer[slog.Logger]

	file        string   // --config
	database    string   // --database
	databaseURL string   // --database-url
	logLevel    string   // --log-level
	sets        []string // --set
	json        bool     // --json

	began   bool           // the command line is valid
	command string         // its command, such as "weir slot drop"
	loaded  *config.Config // set by config

	Cobra     *cobra.Command  // the command that runs
	Args      []string        // its arguments
	Action    action.Action   // its preview or confirmation
	DB        *admin.Database // the database of its Scope
	unprinted error           // why its result couldn't be printed
}

func newApp(stdin io.Reader, stdout, stderr io.Writer, env []string) *app {
	secrets := &redact.Secrets{}
	a := &app{
		stdin: stdin, screen: stderr, env: env, types: lanes.Types(),
		secrets: secrets, output: secrets.DataWriter(stdout), console: &console{lines: secrets.Writer(stderr)},
	}
	a.stdout.Writer = a.output
	a.stderr.Writer = a.console
	if file, ok := stdout.(*os.File); ok {
		a.terminal = term.IsTerminal(int(file.Fd()))
	}
	return a
}

func (a *app) globalFlags(flags *pflag.FlagSet) {
	flags.StringVar(&a.file, "config", "", "configuration `file` (default: $WEIR_CONFIG, or weir.yaml if it exists)")
	flags.StringVar(&a.database, "database", "", "`label` of one of the configuration's databases")
	flags.StringVar(&a.databaseURL, "database-url", "", "`URL` of the database (default: database.url)")
	flags.StringVar(&a.logLevel, "log-level", "", "lowest `level` to log: debug, info, warn or error (default: log.level)")
	flags.StringArrayVar(&a.sets, "set", nil, "override a setting with `key=value`, such as policy.lease=3m; repeatable")
	flags.BoolVar(&a.json, "json", false, "print JSON instead of text")
}

// config returns the settings in effect.
func (a *app) config() (*config.Config, error) {
	if a.loaded != nil {
		return a.loaded, nil
	}
	sources := config.Sources{Types: a.types, File: a.file, Env: a.env, Secrets: a.secrets}
	var bad error // returned after the rest is loaded, which sets the log format
	for _, set := range a.sets {
		path, value, ok := strings.Cut(set, "=")
		if !ok {
			bad = usagef("--set %s: write key=value, such as --set policy.lease=3m", redact.Quote(set))
			continue
		}
		sources.Flags = append(sources.Flags, config.Flag{Name: "--set", Path: path, Value: value})
	}
	if a.databaseURL != "" {
		path := "database.url"
		if a.database != "" {
			path = "databases." + a.database + ".url"
		}
		sources.Flags = append(sources.Flags, config.Flag{Name: "--database-url", Path: path, Value: a.databaseURL})
	}
	if a.logLevel != "" {
		sources.Flags = append(sources.Flags, config.Flag{Name: "--log-level", Path: "log.level", Value: a.logLevel})
	}
	c, err := config.Load(sources)
	log := a.logger(c)
	a.logs.Store(log)
	if c.Log.Format == "json" {
		a.console.as(log)
	}
	if err := cmp.Or(bad, err); err != nil {
		return nil, err
	}
	if labels := c.Labels(); a.database != "" {
		if c, err = c.Pick(a.database); err != nil {
			return nil, usagef("--database: %v", err)
		}
	} else if len(labels) == 1 {
		c = c.For(labels[0])
	}
	a.loaded = c
	return c, nil
}

// labels returns those of all databases, if the settings are valid and have a list.
func (a *app) labels() []string {
	if c, err := a.config(); err == nil {
		return c.Labels()
	}
	return nil
}

func (a *app) url() (config.DSN, error) {
	c, err := a.config()
	if err != nil {
		return "", err
	}
	if c.Label() == "" && c.Several() {
		return "", usagef("this command works on one database: choose it with --database LABEL; %s", c.Choices())
	}
	if c.Database.URL == "" {
		return "", usagef("no database is configured: set WEIR_DATABASE_URL, database.url in weir.yaml, or --database-url")
	}
	return c.Database.URL, nil
}

// lockWait limits how long a command waits for a lock. Its holder may keep it for hours, and a person wants to know that.
const lockWait = 5 * time.Second

func open(ctx context.Context, url config.DSN) (*connect.Pool, error) {
	return connect.Open(ctx, url.Reveal(), 2, map[string]string{"lock_timeout": lockWait.String()})
}

// pool connects to the database for a command that a person waits for. The caller closes it.
func (a *app) pool(ctx context.Context) (*connect.Pool, error) {
	url, err := a.url()
	if err != nil {
		return nil, err
	}
	pool, err := open(ctx, url)
	if err != nil {
		return nil, fmt.Errorf("connect to %v: %w", url, err)
	}
	if err := reach(ctx, url, pool); err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

// databases returns all databases of the configuration, even if --database picks one, without connecting. The caller closes them.
func (a *app) databases(ctx context.Context) (shards.Set, error) {
	return a.openAll(func(c *config.Config) (*connect.Pool, error) { return open(ctx, c.Database.URL) })
}

func (a *app) openAll(pool func(*config.Config) (*connect.Pool, error)) (shards.Set, error) {
	c, err := a.config()
	if err == nil && c.Labels() == nil {
		_, err = a.url()
	}
	if err != nil {
		return nil, err
	}
	return shards.Open(c, pool)
}

// newRelayPool returns the pool of a relay: for weir run, and for doctor, which must connect in the same way.
func newRelayPool(ctx context.Context, c *config.Config) (*connect.Pool, error) {
	return relay.NewPool(ctx, c.Database.URL.Reveal(), len(c.Lanes)+lanes.Connections(c), c.Database.PoolSize)
}

// reach makes the first connection.
func reach(ctx context.Context, url config.DSN, pool *connect.Pool) error {
	if err := pool.Ping(ctx); err != nil {
		return &doctor.UnreachableError{URL: url, Err: err}
	}
	return nil
}
