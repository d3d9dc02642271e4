package cli

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/licences"
	"github.com/weir-relay/weir/migrations"
)

// versionCommand returns weir version.
func versionCommand() *kit.Command {
	var terms bool
	c := &kit.Command{
		Use:   "version",
		Short: "Print the version",
		On:    kit.NoDatabase,
		Run: func(_ context.Context, a *kit.App) error {
			if terms {
				fmt.Fprint(a.Result(map[string]string{"licences": licences.Text}), licences.Text)
				return nil
			}
			b := readBuild()
			w := a.Result(b)
			w.Say("weir %s", b.Version)
			if b.Revision != "" {
				changed := ""
				if b.Modified {
					changed = " (with changes)"
				}
				w.Say("revision   %s%s", b.Revision, changed)
			}
			w.Say("go         %s\nmigrations %d", b.Go, b.Migrations)
			return nil
		},
	}
	c.BoolVar(&terms, "licences", false, "print the licences of weir and of its dependencies")
	return c
}

type build struct {
	Version    string `json:"version"`
	Revision   string `json:"revision,omitempty"`
	Modified   bool   `json:"modified,omitempty"` // built from a tree with changes
	Go         string `json:"go"`
	Migrations int64  `json:"migrations"` // the latest one that it contains
}

func readBuild() build {
	b := build{Version: "unknown", Migrations: migrations.Latest()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version, b.Go = info.Main.Version, info.GoVersion
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}
