package kit

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/base/crash"
)

// Execute builds the commands, runs the one that args name, and returns the exit code.
func (a *App) Execute(ctx context.Context, build func(*App) *cobra.Command, args []string) (code int) {
	defer func() {
		if cause := recover(); cause != nil {
			crash.Tell(a.Log(), cause)
			code = ExitFailed
		}
		a.console.lines.Flush() //nolint:errcheck // there is nowhere to report it
		a.output.Flush()        //nolint:errcheck // there is nowhere to report it
	}()
	defer func() { a.all.Close() }()
	a.args = args
	root := build(a)
	root.SetArgs(append([]string{}, args...)) // nil would mean those of the process
	called, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if !errors.Is(err, errFindings) {
		a.complain(called, err)
	}
	return a.exitCode(err)
}

// Root is Mount for the command above all others. It adds the streams and the global flags.
func (a *App) Root(c *Command) *cobra.Command {
	root := a.Mount(c)
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.PersistentPreRun = func(c *cobra.Command, args []string) {
		a.began = true
		a.Cobra = c
		a.command = c.CommandPath()
		a.Args = args
		a.Load() //nolint:errcheck // sets log.format before the first line; a command that needs more calls it again
	}
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	a.globalFlags(root.PersistentFlags())
	return root
}
