package cli

import (
	"cmp"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// fence holds the flags that confirm a change, as in weir gc --yes --token. Its preview prints a token; --yes with that
// token does exactly what the preview showed, or nothing.
type fence struct {
	yes   bool
	token string
	by    machine.Operator
	named bool // the audit log records who does it, and why
}

func (f *fence) flags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.yes, "yes", false, "do what the preview showed; without --yes, only show a preview")
	flags.StringVar(&f.token, "token", "", "`token` that the preview printed; pass it with --yes")
}

func (f *fence) byFlags(flags *pflag.FlagSet) {
	f.named = true
	flags.StringVar(&f.by.Actor, "actor", "", "your `name` for the audit log (default: the operating system's user)")
	flags.StringVar(&f.by.Reason, "reason", "", "`reason` for the audit log; required with --yes")
}

// confirmed checks the flags that --yes requires.
func (f *fence) confirmed(command string) error {
	switch {
	case !f.yes && f.token != "":
		return usagef("--token needs --yes")
	case !f.yes:
		return nil
	case f.token == "" && f.named:
		return usagef("--yes needs --token and --reason: run weir %s without --yes first, which prints a token", command)
	case f.token == "":
		return usagef("--yes needs --token: run weir %s without --yes first, which prints a token", command)
	case f.named:
		return operator(&f.by)
	}
	return nil
}

// operator requires a reason, and fills in who acts if --actor doesn't say so.
func operator(by *machine.Operator) error {
	if by.Reason == "" {
		return usagef("no reason is given: add --reason")
	}
	if by.Actor = whoActs(*by); by.Actor == "" {
		return usagef("your name is unknown: add --actor")
	}
	return nil
}

// whoActs returns --actor, or the operating system's user, or "".
func whoActs(by machine.Operator) string {
	if u, err := user.Current(); err == nil && by.Actor == "" {
		return u.Username
	}
	return by.Actor
}

// takeToken reads --yes TOKEN, and returns the other arguments.
func (f *fence) takeToken(args []string) []string {
	if !f.yes || f.token != "" || len(args) == 0 || !tokens.Is(args[0]) {
		return args
	}
	f.token = args[0]
	return args[1:]
}

// kept returns the command that performs a preview that the database has stored.
func (a *app) kept(command, token, reason string) string {
	text := "weir " + command + " --yes --token " + token + " --reason " + sanitize.Argument(cmp.Or(reason, "…"))
	add := func(flag, value string) {
		if value != "" {
			text += " " + flag + " " + sanitize.Argument(value)
		}
	}
	add("--config", a.file)
	add("--database", a.database)
	add("--database-url", a.databaseURL)
	for _, set := range a.sets {
		add("--set", set)
	}
	return text
}

// again returns this command with what it needs to perform its preview. The person adds the reason, unless it was given.
func (a *app) again(token string, f *fence) string {
	more := []string{"--yes", "--token", token}
	if f.named && f.by.Reason == "" {
		more = append(more, "--reason", "…")
	}
	words := []string{"weir"}
	for _, arg := range slices.Concat(a.args, more) {
		words = append(words, sanitize.Argument(arg))
	}
	return strings.Join(words, " ")
}
