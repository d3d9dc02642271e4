package cli

import (
	"fmt"
	"io"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/daemon"
)

// consoleCommand returns weir console, which serves the web pages.
func (a *app) consoleCommand() *cobra.Command {
	var actor string
	c := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console until stopped",
		Long: `Serve web pages that show whether usage is being billed, and let you fix the items that need a
person. The console needs only the database, and sends no items itself.

It listens on 127.0.0.1:9465, and prints a one-time link to sign in. For a team, set
http.console.listen and http.console.users: then weir run serves the same pages.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			settings, err := a.config()
			if err != nil {
				return err
			}
			if _, err := a.url(); err != nil && !a.coversAll() && settings.HTTP.Console.DatabaseURL == "" {
				return err
			}
			if u, err := user.Current(); actor == "" && err == nil {
				actor = u.Username
			}
			if actor == "" && !settings.HTTP.Console.HasUsers() {
				return usagef("your name is unknown: add --actor")
			}
			with := daemon.Config{Settings: settings, Version: readBuild().Version, Logger: a.logger(settings)}
			return daemon.Console(c.Context(), with, actor, func(address string) {
				err := a.emit(map[string]string{"address": address}, func(w io.Writer) { fmt.Fprintln(w, "Open", address) })
				if err != nil {
					with.Logger.Warn("the console's address can't be printed", "error", err)
				}
			})
		},
	}
	c.Flags().StringVar(&actor, "actor", "", "your `name` for the audit log (default: the operating system's user)")
	return c
}
