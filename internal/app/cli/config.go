package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
)

// configCommand returns weir config, which checks and shows the settings.
func configCommand() *kit.Command {
	return kit.Group("config", "Check, show and explain the settings", configCheckCommand(), configShowCommand(), configReferenceCommand())
}

func configCheckCommand() *kit.Command {
	return &kit.Command{
		Use:   "check",
		Short: "Check the settings without connecting to anything",
		Long:  "Check that the settings are valid and complete. To test the connections too, run weir doctor.",
		On:    kit.SettingsOnly,
		Run: func(_ context.Context, a *kit.App) error {
			c := a.Settings
			if _, err := a.URL(); err != nil && !a.CoversAll() {
				return err
			}
			for name := range c.Lanes {
				made, err := lanes.New(c, name, a.Logger(c))
				if err != nil {
					return err
				}
				if err := exporter.Close(made); err != nil {
					return err
				}
			}
			warnings := append([]string{}, c.Warnings()...)
			w := a.Result(map[string]any{"file": c.File(), "warnings": warnings})
			for _, warning := range warnings {
				w.Say("warning: %s", warning)
			}
			from := cmp.Or(c.File(), "no file")
			w.Say("The settings are valid (%s, environment and flags; %s).", from, units.Plural(len(warnings), "warning"))
			return nil
		},
	}
}

func configShowCommand() *kit.Command {
	return &kit.Command{
		Use:   "show",
		Short: "Print the settings in effect, and where each one comes from",
		On:    kit.SettingsOnly,
		Run: func(_ context.Context, a *kit.App) error {
			settings := a.Settings.Settings()
			w := a.Result(settings)
			t := kit.Text{Writer: w.Writer}.Table("KEY", "VALUE", "FROM") // these keys are no advice
			for _, s := range settings {
				lane, isPolling := strings.CutSuffix(strings.TrimPrefix(s.Path, "lanes."), ".stripe.poll_error_reports")
				if isPolling && a.Settings.Polling(lane) != "" {
					s.Origin += ": the lane still polls for error reports " + a.Settings.Polling(lane)
				}
				t.Row(s.Path, s.Value, s.Origin)
			}
			t.Print()
			return nil
		},
	}
}

func configReferenceCommand() *kit.Command {
	return &kit.Command{
		Use:   "reference",
		Short: "Print a reference of all settings in Markdown",
		On:    kit.NoDatabase,
		Run: func(_ context.Context, a *kit.App) error {
			_, err := fmt.Fprint(a.Stdout, config.Reference())
			return err
		},
	}
}
