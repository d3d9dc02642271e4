package action

import (
	"cmp"
	"os/user"

	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/machine"
)

// Kind says what a confirmation needs. The zero value is that of a command without one.
type Kind int

// The kinds.
const (
	Unsigned Kind = iota + 1 // --yes and --token; nothing is recorded
	MaySign                  // the same, and the record takes --actor and --reason if they are given
	Signed                   // also --reason, and a known actor
)

// Answer is what a person says to a preview.
type Answer struct {
	Kind  Kind
	Yes   bool
	Given string // the token
	By    machine.Operator
}

// ActorUsage is the help of --actor.
const ActorUsage = "your `name` for the audit log (default: the operating system's user)"

// Flags adds the flags that fill in the answer.
func (a *Answer) Flags(flags *pflag.FlagSet) {
	if a.Kind == 0 {
		return
	}
	flags.BoolVar(&a.Yes, "yes", false, "do what the preview showed; without --yes, only show a preview")
	flags.StringVar(&a.Given, "token", "", "`token` that the preview printed; pass it with --yes")
	reason := "`reason` for the audit log"
	if a.Kind == Signed {
		reason += "; required with --yes"
	}
	if a.Kind != Unsigned {
		flags.StringVar(&a.By.Actor, "actor", "", ActorUsage)
		flags.StringVar(&a.By.Reason, "reason", "", reason)
	}
}

// TakeToken reads --yes TOKEN, and returns the other arguments.
func (a *Answer) TakeToken(args []string) []string {
	if !a.Yes || a.Given != "" || len(args) == 0 || !IsToken(args[0]) {
		return args
	}
	a.Given = args[0]
	return args[1:]
}

// Check fills in who acts, and returns an InputError if the answer lacks something.
func (a *Action) Check() error {
	const first = "--yes needs %s: run weir %s without --yes first, which prints a token"
	a.By.Actor = Actor(a.By.Actor)
	switch tokenless := a.Given == ""; {
	case !a.Yes && a.Given != "":
		return Inputf("--token needs --yes")
	case !a.Yes:
	case tokenless && a.Kind == Signed:
		return Inputf(first, "--token and --reason", a.Name)
	case tokenless:
		return Inputf(first, "--token", a.Name)
	case a.Kind != Signed:
		a.By.Actor = cmp.Or(a.By.Actor, "unknown")
		a.By.Reason = cmp.Or(a.By.Reason, "no reason was given")
	case a.By.Reason == "":
		return Inputf("no reason is given: add --reason")
	case a.By.Actor == "":
		return Inputf("your name is unknown: add --actor")
	}
	return nil
}

// Actor returns the given name, or else that of the operating system's user, or "".
func Actor(given string) string {
	if u, err := user.Current(); err == nil && given == "" {
		return u.Username
	}
	return given
}
