package kit

import (
	"context"
	"io"

	"github.com/spf13/cobra"
)

// Call runs another command within this one, with the same global flags and with settings that are read anew. That
// command writes its text to out, and shows no progress. It keeps the flags of earlier calls.
func (a *App) Call(ctx context.Context, out io.Writer, args ...string) error {
	called, rest, err := a.Cobra.Root().Find(args)
	if err != nil {
		return err
	}
	if err := called.ParseFlags(rest); err != nil {
		return err
	}
	defer a.enter(a.Cobra, a.Args, a.Stdout, a.Screen, a.JSON)
	a.enter(called, called.Flags().Args(), Text{Writer: out}, io.Discard, false)
	a.all.Close()
	a.all = nil
	a.Settings = nil
	called.SetContext(ctx)
	return called.RunE(called, a.Args)
}

func (a *App) enter(c *cobra.Command, args []string, stdout Text, screen io.Writer, json bool) {
	a.Cobra = c
	a.command = c.CommandPath()
	a.Args = args
	a.Stdout = stdout
	a.Screen = screen
	a.JSON = json
}
