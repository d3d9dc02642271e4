package kit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// complain prints the error of a command, and what to do about it.
func (a *App) complain(called *cobra.Command, err error) {
	if !a.began {
		a.Load() //nolint:errcheck // only log.format matters here
	}
	text, hint := err.Error(), cmp.Or(a.holders(err), doctor.Explain(err))
	flag := unknownFlag(err)
	switch {
	case flag != "":
		text = refuseFlag(called, flag)
	case !a.began || Misused(err):
		text = a.withoutArguments(called.Root(), text)
	}
	text, hint = a.Settings.Advise(text), a.Settings.Advise(hint)
	if strings.HasSuffix(text, hint) { // some errors end with their advice
		hint = ""
	}
	if !a.began {
		hint = fmt.Sprintf("Run %s --help for usage.", called.CommandPath())
	}
	if log := a.console.records.Load(); log != nil {
		if hint != "" {
			log = log.With("fix", hint)
		}
		log.Error(text)
		return
	}
	fmt.Fprintf(a.Stderr, "weir: %s\n", text)
	switch {
	case !a.began:
		fmt.Fprintln(a.Stderr, hint)
	case hint != "":
		fmt.Fprintf(a.Stderr, "→ %s\n", hint)
	}
}

// unknownFlag returns the name behind -- that err says no flag has, or "" for another error.
func unknownFlag(err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return ""
	}
	return unknown.GetSpecifiedName()
}

// refuseFlag says that a command has no such flag, and which one was meant or where to look it up.
func refuseFlag(c *cobra.Command, name string) string {
	var names, flags []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
			flags = append(flags, "--"+f.Name)
		}
	})
	hint := cmp.Or(setting.DidYouMean(name, flags), ". If it was renamed, CHANGELOG.md has its new name.")
	return "unknown flag: --" + setting.ShownName(name, names) + hint
}

// The exit codes.
const (
	ExitOK       = 0
	ExitFailed   = 1
	ExitUsage    = 2
	ExitFindings = 3
)

// ExitCodes is the one table of exit codes, for the help and the manual pages.
var ExitCodes = [...]string{
	ExitOK:       "success; also a preview, which changes nothing",
	ExitFailed:   "failure, such as an unreachable database or an expired preview",
	ExitUsage:    "invalid command line or configuration; nothing was done",
	ExitFindings: "finished with findings: invalid lines, items left out, failed checks, unsaved outcomes",
}

// Misused reports whether err is a mistake on the command line or in a lane's settings.
func Misused(err error) bool {
	return errors.As(err, new(action.InputError)) || errors.As(err, new(*inspect.NameError)) ||
		errors.As(err, new(*lanes.SettingsError))
}

// errFindings ends a command that has done its work and has already printed what it found.
var errFindings = errors.New("there are findings")

// Findings returns an error for n findings, nil for none.
func Findings(n int) error {
	if n == 0 {
		return nil
	}
	return errFindings
}

// dateAndTime matches a date with a time of day, even one that doesn't exist. That is no secret.
var dateAndTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ][\d:.]{1,18}(Z|[+-][\d:]{2,5})?$`)

// withoutArguments removes from an error about the command line the arguments that may be secrets: a misplaced argument
// often is one.
func (a *App) withoutArguments(root *cobra.Command, text string) string {
	known := append(StateNames(), a.Labels()...)
	if a.Settings != nil {
		known = slices.AppendSeq(known, maps.Keys(a.Settings.Lanes))
	}
	help := slices.Collect(maps.Keys(notCommands))
	add := func(f *pflag.Flag) {
		known = append(known, f.Name)
		help = append(help, f.Name, f.Usage)
	}
	for _, c := range Tree(root) {
		known = append(known, c.Name())
		help = append(help, c.Name(), c.Short, c.Long)
		c.Flags().VisitAll(add)
		c.PersistentFlags().VisitAll(add)
	}
	for _, arg := range a.args {
		whole := strings.TrimLeft(arg, "-")
		name, value, _ := strings.Cut(whole, "=")
		parts := []string{whole, value}
		if setting.ShownName(name, known) != name { // without a value, whole is the name
			parts = append(parts, name)
		}
		for _, part := range parts {
			if part != "" && !dateAndTime.MatchString(part) && !config.Recognised(part, known) && !config.OwnWords(part, help...) {
				text = strings.ReplaceAll(text, strconv.Quote(part), redact.Quote(part))
				text = strings.ReplaceAll(text, part, redact.Quote(part))
			}
		}
	}
	return text
}

func (a *App) exitCode(err error) int {
	switch {
	case !a.began, Misused(err), errors.As(err, new(*config.Error)):
		return ExitUsage
	case errors.Is(err, errFindings), errors.As(err, new(*relay.UnsettledError)):
		return ExitFindings
	}
	return ExitFailed
}

// notCommands says what to do instead, for tasks that people take for commands.
var notCommands = map[string]string{
	"upgrade": ". To upgrade, run the new program's weir doctor, which lists your steps: see docs/upgrading.md",
	"refund":  ". To refund one event, run weir usage correct --event ID: see docs/guide/6-fixing.md#refund-one-event",
}

// unknownCommand refuses arguments to a command that only has subcommands.
func unknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, known := range c.Commands() {
		names = append(names, known.Name())
	}
	hint := cmp.Or(setting.DidYouMean(args[0], names), notCommands[args[0]])
	return fmt.Errorf("%s has no command %q%s", c.CommandPath(), args[0], hint)
}

// AtLeast1 checks a flag that needs a positive number.
func AtLeast1(flag string, n int) error {
	if n < 1 {
		return action.Inputf("%s %d: must be at least 1", flag, n)
	}
	return nil
}

// holders returns who holds the lock for which the command has waited too long, and how to end that. It returns "" if err is
// another error, or if the lock is free by now.
func (a *App) holders(err error) string {
	if !locks.IsLocked(err) || a.Settings == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockWait)
	defer cancel()
	if a.Connect(ctx, OneDatabase) != nil {
		return ""
	}
	holders, unknown := locks.Holders(ctx, a.DB)
	if unknown != nil {
		return ""
	}
	var all []string
	for _, h := range holders {
		all = append(all, h.String()+": "+h.End)
	}
	return strings.Join(all, "; ")
}

// StateNames returns the names of all states of an item.
func StateNames() (names []string) {
	for _, s := range machine.States {
		names = append(names, string(s))
	}
	return names
}

// Tree returns a command and all commands below it.
func Tree(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, below := range c.Commands() {
		all = append(all, Tree(below)...)
	}
	return all
}
