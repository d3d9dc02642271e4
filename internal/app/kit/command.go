package kit

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// Command describes a command. Its flags are added with the methods of the FlagSet.
type Command struct {
	Use, Short, Long, Example string
	Args                      cobra.PositionalArgs // Defaults to none.
	pflag.FlagSet

	Confirm action.Kind      // adds the flags of a confirmation, and checks them
	Check   func(*App) error // checks the command line, before anything connects
	On      Scope
	// Run is nil for a command that only has subcommands. They inherit its flags.
	Run      func(context.Context, *App) error
	Commands []*Command

	checks []func() error // of single flags
}

// Scope says which database a command gets.
type Scope int

// The scopes.
const (
	OneDatabase   Scope = iota // the only one, or that of --database
	NoDatabase                 // none: the command connects by itself, if at all
	SettingsOnly               // NoDatabase, but the settings must be valid
	FirstDatabase              // the one that keeps the invoice lines of all, whichever --database names
	// AllDatabases is OneDatabase, or without --database the first of several. That one isn't connected yet, since the
	// command names those that are unreachable.
	AllDatabases
)

// Group returns a command that only has subcommands.
func Group(use, short string, commands ...*Command) *Command {
	return &Command{Use: use, Short: short, Commands: commands}
}

// PositiveVar adds a flag for a number that is at least 1.
func (c *Command) PositiveVar(n *int, name string, value int, usage string) {
	c.IntVar(n, name, value, usage)
	c.checks = append(c.checks, func() error { return AtLeast1("--"+name, *n) })
}

// InstantVar adds a flag for a time, which stays zero if the flag is empty.
func (c *Command) InstantVar(t *time.Time, name, usage string) {
	c.instant(t, name, usage, "as in 2026-03-01T14:00:00Z")
}

func (c *Command) instant(t *time.Time, name, usage, example string) *string {
	text := c.String(name, "", usage)
	c.checks = append(c.checks, func() (err error) {
		if *t, err = time.Parse(time.RFC3339, *text); err != nil && *text != "" {
			return action.Inputf("--%s %q: write a time %s", name, *text, example)
		}
		return nil
	})
	return text
}

// HoursVar adds --from, --to and --max-requests, which limit a comparison with a provider's sums.
func (c *Command) HoursVar(q *reconcile.Query, fromUsage string) {
	const example = "such as 2026-11-01T00:00:00Z"
	from := c.instant(&q.From, "from", fromUsage, example)
	to := c.instant(&q.To, "to", "only hours before this `time`", example)
	c.checks = append(c.checks, func() error {
		q.From = q.From.UTC().Truncate(time.Hour)
		q.To = q.To.UTC().Truncate(time.Hour)
		if !q.To.IsZero() && !q.From.Before(q.To) {
			return action.Inputf("--from %s is not before --to %s", *from, *to)
		}
		return nil
	})
	c.PositiveVar(&q.MaxRequests, "max-requests", 100, "maximum number of requests to the provider for each lane")
}

// Mount returns a command and its subcommands as cobra takes them.
func (a *App) Mount(c *Command) *cobra.Command {
	m := &cobra.Command{Use: c.Use, Short: c.Short, Long: c.Long, Example: c.Example, Args: c.Args}
	for _, below := range c.Commands {
		m.AddCommand(a.Mount(below))
	}
	if c.Run == nil {
		m.Args = unknownCommand
		m.RunE = func(*cobra.Command, []string) error { return m.Help() }
		m.PersistentFlags().AddFlagSet(&c.FlagSet)
		return m
	}
	if c.Args == nil {
		m.Args = cobra.NoArgs
	}
	answer := action.Answer{Kind: c.Confirm}
	answer.Flags(&c.FlagSet)
	m.Flags().AddFlagSet(&c.FlagSet)
	m.RunE = func(*cobra.Command, []string) error {
		a.Action = action.Action{Name: strings.TrimPrefix(a.command, "weir "), Answer: answer}
		if err := a.check(c); err != nil {
			return err
		}
		if err := a.Connect(m.Context(), c.On); err != nil {
			return err
		}
		err := c.Run(m.Context(), a)
		return cmp.Or(a.Unprinted, err)
	}
	return m
}

// check checks the command line.
func (a *App) check(c *Command) error {
	for _, check := range c.checks {
		if err := check(); err != nil {
			return err
		}
	}
	if c.Check != nil {
		if err := c.Check(a); err != nil {
			return err
		}
	}
	return a.Action.Check()
}

// Connect sets a.DB to the database of a scope.
func (a *App) Connect(ctx context.Context, on Scope) error {
	if on == NoDatabase {
		return nil
	}
	if _, err := a.Load(); err != nil || on == SettingsOnly {
		return err
	}
	first := on == FirstDatabase && len(a.Labels()) > 1
	if first {
		a.Settings = a.Settings.For(a.Labels()[0])
	}
	whole := on == AllDatabases && a.CoversAll()
	url, err := a.URL()
	if err != nil && !whole {
		return err
	}
	all, err := a.Databases(ctx)
	if err != nil && !whole {
		err = fmt.Errorf("connect to %v: %w", url, err)
	}
	if err != nil {
		return err
	}
	label := a.Settings.Label()
	d := cmp.Or(all.Get(label), all[0])
	a.DB = admin.Of(all, d, a.Logger(a.Settings))
	a.Action.Database = label
	if !whole {
		err = Reach(ctx, url, d.Pool)
	}
	if err != nil && first {
		return fmt.Errorf("invoices weren't compared, because database %s, which stores the invoice lines, can't be reached: %w",
			label, err)
	}
	return err
}

// Changed reports whether the command line has a flag.
func (a *App) Changed(flag string) bool { return a.Cobra.Flags().Changed(flag) }

// Alias gives a flag a second name, which the help doesn't list.
func Alias(flags *pflag.FlagSet, name, of string) {
	flag := *flags.Lookup(of)
	flag.Name = name
	flag.Hidden = true
	flags.AddFlag(&flag)
}
