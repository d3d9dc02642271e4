package cli

import (
	"context"

	"github.com/weir-relay/weir/internal/app/daemon"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// consoleCommand returns weir console, which serves the web pages.
func consoleCommand() *kit.Command {
	var actor string
	c := &kit.Command{
		Use:   "console",
		Short: "Serve the web console until stopped",
		Long: `Serve web pages that show whether usage is being billed, and let you fix the items that weir
couldn't send. The console needs only the database, and sends no items itself.

It listens on 127.0.0.1:9465, and prints a one-time link to sign in. For a team, set
http.console.listen and http.console.users: then weir run serves the same pages.`,
		On: kit.SettingsOnly,
		Run: func(ctx context.Context, a *kit.App) error {
			settings := a.Settings
			if _, err := a.URL(); err != nil && !a.CoversAll() && settings.HTTP.Console.DatabaseURL == "" {
				return err
			}
			actor = action.Actor(actor)
			if actor == "" && !settings.HTTP.Console.HasUsers() {
				return action.Inputf("weir can't tell your user name, which it needs for the audit log: add --actor NAME")
			}
			with := daemon.Config{Settings: settings, Version: readBuild().Version, Logger: a.Logger(settings), Features: a.Features}
			return daemon.Console(ctx, with, actor, func(address string) {
				a.Result(map[string]string{"address": address}).Say("Open %s", address)
				if a.Unprinted != nil {
					with.Logger.Warn("the console's address can't be printed", "error", a.Unprinted)
				}
			})
		},
	}
	c.StringVar(&actor, "actor", "", action.ActorUsage)
	return c
}
