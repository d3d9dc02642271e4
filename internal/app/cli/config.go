package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
)

// configCommand returns weir config, which checks and shows the settings.
func (a *app) configCommand() *cobra.Command {
	return group("config", "Check, show and explain the settings", a.configCheckCommand(), a.configShowCommand(), a.configReferenceCommand())
}

func (a *app) configCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check",
		Short: "Check the settings without connecting to anything",
		Long:  "Check that the settings are valid and complete. To test the connections too, run weir doctor.",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c, err := a.config()
			if err != nil {
				return err
			}
			if _, err := a.url(); err != nil && !a.coversAll() {
				return err
			}
			for name := range c.Lanes {
				made, err := lanes.New(a.loaded, name, a.logger(a.loaded))
				if err != nil {
					return err
				}
				if err := exporter.Close(made); err != nil {
					return err
				}
			}
			warnings := append([]string{}, c.Warnings()...)
			return a.emit(map[string]any{"file": c.File(), "warnings": warnings}, func(w io.Writer) {
				for _, warning := range warnings {
					fmt.Fprintf(w, "warning: %s\n", warning)
				}
				from := "no file"
				if c.File() != "" {
					from = c.File()
				}
				fmt.Fprintf(w, "The settings are valid (%s, environment and flags; %s).\n", from, units.Plural(len(warnings), "warning"))
			})
		},
	}
}

func (a *app) configShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Print the settings in effect, and where each one comes from",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c, err := a.config()
			if err != nil {
				return err
			}
			settings := c.Settings()
			if a.json {
				return a.emit(settings, nil)
			}
			var rows [][]string
			for _, s := range settings {
				rows = append(rows, []string{s.Path, s.Value, s.Origin})
			}
			table(a.stdout, []string{"KEY", "VALUE", "FROM"}, rows) // not by emit: these keys are no advice
			return nil
		},
	}
}

func (a *app) configReferenceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reference",
		Short: "Print a reference of all settings in Markdown",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(a.stdout, config.Reference())
			return err
		},
	}
}
