package cli

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/base/crash"
)

// run runs the whole program and returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	return newApp(stdin, stdout, stderr, env).run(ctx, args)
}

func (a *app) run(ctx context.Context, args []string) (code int) {
	defer func() {
		if cause := recover(); cause != nil {
			crash.Tell(a.log(), cause)
			code = exitFailed
		}
		a.console.flush()
		a.output.Flush() //nolint:errcheck // there is nowhere to report it
	}()
	a.args = args
	root := a.root()
	root.SetArgs(append([]string{}, args...)) // nil would mean those of the process
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}
	var reported *findingsError
	if !errors.As(err, &reported) {
		a.complain(root, args, err)
	}
	return a.exitCode(err)
}

// The groups of weir help, in the order in which a new user needs them.
const (
	groupTry   = "try"
	groupSetUp = "setup"
	groupRun   = "run"
	groupLook  = "look"
	groupAct   = "act"
)

func (a *app) root() *cobra.Command {
	root := a.mount(&Command{
		Use:   "weir",
		Short: "Bill usage on Stripe from a Postgres table",
		Long: `weir bills usage on Stripe from a Postgres table. It sends each committed row of
weir.outbox to Stripe as metered usage and records the outcome. Nothing is lost, and
nothing is billed twice.

Exit codes:` + exitHelp(),
	})
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.PersistentPreRun = func(c *cobra.Command, _ []string) {
		a.began = true
		a.command = c.CommandPath()
		a.config() //nolint:errcheck // sets log.format before the first line; a command that needs more calls it again
	}
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	root.AddGroup(
		&cobra.Group{ID: groupTry, Title: "Try:"},
		&cobra.Group{ID: groupSetUp, Title: "Set up:"},
		&cobra.Group{ID: groupRun, Title: "Run:"},
		&cobra.Group{ID: groupLook, Title: "Inspect:"},
		&cobra.Group{ID: groupAct, Title: "Act:"},
	)
	root.SetHelpCommandGroupID(groupLook)
	root.SetCompletionCommandGroupID(groupSetUp)
	root.Version = readBuild().Version
	root.SetVersionTemplate("weir {{.Version}}\n")
	a.globalFlags(root.PersistentFlags())
	for group, commands := range map[string][]*Command{
		groupTry:   {demoCommand(), sandboxCommand(), benchCommand()},
		groupSetUp: {migrateCommand(), configCommand(), slotCommand(), manCommand()},
		groupRun:   {runCommand(), consoleCommand(), enqueueCommand(), healthcheckCommand()},
		groupLook:  {statusCommand(), topCommand(), queueCommand(), listCommand(), showCommand(), operationsCommand(), explainCommand(), usageCommand(), invoicesCommand(), retentionCommand(), subscriptionsCommand(), versionCommand()},
		groupAct:   append(actionCommands(), recoverCommand(), replaceCommand(), reconcileCommand(), gcCommand(), inboxCommand(), mendCommand(), adoptCommand()),
	} {
		for _, c := range commands {
			mounted := a.mount(c)
			mounted.GroupID = group
			root.AddCommand(mounted)
		}
	}
	doctor := a.doctorCommand()
	doctor.GroupID = groupSetUp
	root.AddCommand(doctor)
	keepDeprecated(root)
	a.completeFlags(root)
	return root
}
