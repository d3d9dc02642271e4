package kit

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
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
	"github.com/weir-relay/weir/internal/delivery/action"
)

// App holds what the commands share: the streams, the global flags, and the settings, which are loaded when first needed.
type App struct {
	Stdin          io.Reader
	Stdout, Stderr Text      // a redact.Writer and a console, which remove secrets
	Terminal       bool      // standard output is a terminal
	Screen         io.Writer // standard error itself, for progress and for credentials that weir has generated
	env            []string
	args           []string        // the command line
	Types          []exporter.Type // that lanes can have
	Features       Features
	UseLog         func(*slog.Logger) // gets the logger of the settings once they are loaded; may be nil

	// OutliveTerminal is for a command that must clean up. After the call, output that nobody reads doesn't end the
	// process, and a terminal that closes only calls interrupt. It is nil if the App isn't a process of its own.
	OutliveTerminal func(interrupt func())

	secrets *redact.Secrets
	output  *redact.Writer // under stdout
	console *console       // under stderr
	logs    atomic.Pointer[slog.Logger]

	transcript *Transcript // takes the result, if the console runs the command

	file        string   // --config
	Label       string   // --database
	DatabaseURL string   // --database-url
	logLevel    string   // --log-level
	sets        []string // --set
	JSON        bool     // --json

	began    bool           // the command line is valid
	command  string         // its command, such as "weir slot drop"
	all      shards.Set     // set by Databases
	Settings *config.Config // set by Load

	Cobra     *cobra.Command  // the command that runs
	Args      []string        // its arguments
	Action    action.Action   // its preview or confirmation
	DB        *admin.Database // the database of its Scope
	Unprinted error           // why its result couldn't be printed
}

// New returns the App of one run of the program.
func New(stdin io.Reader, stdout, stderr io.Writer, env []string) *App {
	secrets := &redact.Secrets{}
	a := &App{
		Stdin: stdin, Screen: stderr, env: env, Types: lanes.Types(),
		secrets: secrets, output: secrets.DataWriter(stdout), console: &console{lines: secrets.Writer(stderr)},
	}
	a.Stdout.Writer = a.output
	a.Stderr.Writer = a.console
	a.Terminal = IsTerminal(stdout)
	a.logs.Store(a.Logger(&config.Config{}))
	return a
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

func (a *App) globalFlags(flags *pflag.FlagSet) {
	flags.StringVar(&a.file, "config", "", "configuration `file` (default: $WEIR_CONFIG, or weir.yaml if it exists)")
	flags.StringVar(&a.Label, "database", "", "`label` of one of the configuration's databases")
	flags.StringVar(&a.DatabaseURL, "database-url", "", "`URL` of the database (default: database.url)")
	flags.StringVar(&a.logLevel, "log-level", "", "lowest `level` to log: debug, info, warn or error (default: log.level)")
	flags.StringArrayVar(&a.sets, "set", nil, "override a setting with `key=value`, such as policy.lease=3m; repeatable")
	flags.BoolVar(&a.JSON, "json", false, "print JSON instead of text")
}

// Load returns the settings in effect.
func (a *App) Load() (*config.Config, error) {
	if a.Settings != nil {
		return a.Settings, nil
	}
	sources := config.Sources{Types: a.Types, File: a.file, Env: a.env, Secrets: a.secrets, Unused: unusedBy(a.command)}
	sources.TakeOldNames = slices.Contains([]string{"weir doctor", "weir status", "weir migrate up"}, a.command)
	var bad error // returned after the rest is loaded, which sets the log format
	for _, set := range a.sets {
		path, value, ok := strings.Cut(set, "=")
		if !ok {
			shown := redact.Quote(set)
			if config.OwnWords(set) {
				shown = strconv.Quote(set)
			}
			bad = action.Inputf("--set %s: write key=value, such as --set policy.lease=3m", shown)
			continue
		}
		sources.Flags = append(sources.Flags, config.Flag{Name: "--set", Path: path, Value: value})
	}
	if a.DatabaseURL != "" {
		path := "database.url"
		if a.Label != "" {
			path = "databases." + a.Label + ".url"
		}
		sources.Flags = append(sources.Flags, config.Flag{Name: "--database-url", Path: path, Value: a.DatabaseURL})
	}
	if a.logLevel != "" {
		sources.Flags = append(sources.Flags, config.Flag{Name: "--log-level", Path: "log.level", Value: a.logLevel})
	}
	c, err := config.Load(sources)
	log := a.Logger(c)
	a.logs.Store(log)
	if a.UseLog != nil {
		a.UseLog(log)
	}
	if c.Log.Format == "json" {
		a.console.records.Store(log)
	}
	if err := cmp.Or(bad, err); err != nil {
		return nil, err
	}
	if labels := c.Labels(); a.Label != "" {
		if c, err = c.Pick(a.Label); err != nil {
			return nil, action.Inputf("--database: %v", err)
		}
	} else if len(labels) == 1 {
		c = c.For(labels[0])
	}
	a.Settings = c
	return c, nil
}

// unusedBy returns the connections that a command neither opens nor checks.
func unusedBy(command string) config.Unused {
	switch strings.TrimPrefix(command, "weir ") {
	case "run", "doctor", "config check", "config show":
		return config.Unused{}
	case "adopt", "slot create", "slot drop", "migrate remove":
		return config.Unused{Console: true}
	case "console":
		return config.Unused{Stream: true}
	}
	return config.Unused{Stream: true, Console: true}
}

// Labels returns those of all databases, if the settings are valid and have a list.
func (a *App) Labels() []string {
	if c, err := a.Load(); err == nil {
		return c.Labels()
	}
	return nil
}

// URL returns that of the only database, or of the one that --database picks.
func (a *App) URL() (config.DSN, error) {
	c, err := a.Load()
	if err != nil {
		return "", err
	}
	if c.Label() == "" && c.Several() {
		return "", action.Inputf("this command works on one database: choose it with --database LABEL; %s", c.Choices())
	}
	if c.Database.URL == "" {
		return "", action.Inputf("no database is configured: set WEIR_DATABASE_URL, database.url in weir.yaml, or --database-url")
	}
	return c.Database.URL, nil
}

// lockWait limits how long a command waits for a lock. Its holder may keep it for hours, and a person wants to know that.
const lockWait = 5 * time.Second

// Databases returns all databases of the configuration, even if --database picks one, without connecting. Execute
// closes them.
func (a *App) Databases(ctx context.Context) (_ shards.Set, err error) {
	if a.all == nil {
		a.all, err = a.OpenAll(func(c *config.Config) (*connect.Pool, error) {
			return connect.Open(ctx, c.Database.URL.Reveal(), 2, map[string]string{"lock_timeout": lockWait.String()})
		})
	}
	return a.all, err
}

// OpenAll is Databases with pools of the caller's making. The caller closes them.
func (a *App) OpenAll(pool func(*config.Config) (*connect.Pool, error)) (shards.Set, error) {
	c, err := a.Load()
	if err == nil && c.Labels() == nil {
		_, err = a.URL()
	}
	if err != nil {
		return nil, err
	}
	return shards.Open(c, pool)
}

// Reach makes the first connection.
func Reach(ctx context.Context, url config.DSN, pool *connect.Pool) error {
	if err := pool.Ping(ctx); err != nil {
		return &doctor.UnreachableError{URL: url, Err: err}
	}
	return nil
}

// OpenFile opens a file, or standard input if its name is -.
func (a *App) OpenFile(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(a.Stdin), nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, action.Inputf("%w", err)
	}
	return file, nil
}
