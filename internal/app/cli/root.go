package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/feature"
	"github.com/weir-relay/weir/internal/app/kit"
)

// The help lists first the ten commands of daily use.
const daily = "daily"

var dailyCommands = []string{"init", "migrate", "run", "status", "doctor", "explain", "console", "queue", "show", "invoices"}

// root returns all commands, and notes the checks and desks of the features in a.
func root(a *kit.App) *cobra.Command {
	root := a.Root(&kit.Command{
		Use:   "weir",
		Short: "Bill usage on Stripe from a Postgres table",
		Long: `weir delivers what your application commits to Postgres: usage to Stripe or Metronome,
and messages to a webhook, Kafka, NATS, RabbitMQ or SQS. It records each outcome. Nothing
is lost, and no usage is billed twice.`,
	})
	root.AddGroup(
		&cobra.Group{ID: daily, Title: "Start here:"},
		&cobra.Group{ID: kit.Try, Title: "Try:"},
		&cobra.Group{ID: kit.SetUp, Title: "Set up:"},
		&cobra.Group{ID: kit.Run, Title: "Run:"},
		&cobra.Group{ID: kit.Inspect, Title: "Inspect:"},
		&cobra.Group{ID: kit.Act, Title: "Act:"},
	)
	root.SetHelpCommandGroupID(kit.Inspect)
	root.SetCompletionCommandGroupID(kit.SetUp)
	root.Version = readBuild().Version
	root.SetVersionTemplate("weir {{.Version}}\n")

	places := kit.Commands{
		kit.SetUp:   {migrateCommand(), configCommand(), doctorCommand(), slotCommand(), manCommand()},
		kit.Run:     {runCommand(), consoleCommand(), healthcheckCommand()},
		kit.Inspect: {versionCommand()},
		kit.Act:     {adoptCommand()},
	}
	a.Features = feature.All
	ofFeatures := a.Features.Commands()
	for _, g := range root.Groups() {
		for _, c := range slices.Concat(places[g.ID], ofFeatures[g.ID]) {
			mounted := a.Mount(c)
			mounted.GroupID = g.ID
			if slices.Contains(dailyCommands, mounted.Name()) {
				mounted.GroupID = daily
			}
			root.AddCommand(mounted)
		}
	}
	completeFlagsOnRequest(a, root)
	showSwitchesPlainly(root)
	endHelpWithExitCodes(root)
	return root
}

// exitCodes is the last section of the program's help and of its manual page.
func exitCodes() string {
	var text strings.Builder
	text.WriteString("Exit codes:")
	for code, meaning := range kit.ExitCodes {
		text.WriteString(fmt.Sprintf("\n  %d  %s", code, meaning))
	}
	return text.String()
}

// endHelpWithExitCodes puts the exit codes below the commands, which a new reader needs first.
func endHelpWithExitCodes(root *cobra.Command) {
	printHelp := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		printHelp(c, args)
		if c == root {
			fmt.Fprintf(c.OutOrStdout(), "\n%s\n", exitCodes())
		}
	})
}
