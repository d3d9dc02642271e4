package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainSwitch hides a boolean flag's IsBoolFlag method, for which pflag's help prints --json[=true|false].
type plainSwitch struct{ pflag.Value }

// showSwitchesPlainly makes the help of all commands show a boolean flag by its name alone.
func showSwitchesPlainly(root *cobra.Command) {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		c.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Value.Type() == "bool" {
				flag.Value = plainSwitch{flag.Value}
			}
		})
		return printUsage(c)
	})
}
