// Package kit has what every command needs: the settings, the database, the confirmation of an action, the output as
// text or JSON, and the exit code. A feature describes its commands with it, and package cli mounts them.
//
// A command runs in this order: the checks of its flags, its Check, the check of its confirmation, the connection to
// the database of its Scope, and its Run.
package kit

import (
	"embed"

	"github.com/weir-relay/weir/internal/app/web"
)

// Feature is a part of weir that package feature lists.
type Feature struct {
	Commands Commands

	// Pages returns its routes in a console. It gets all features, whose commands the buttons run.
	Pages func(*web.Site, Features) []web.Route
	// Templates has a folder templates, with a file for each page. Their names are unique among all features.
	Templates embed.FS
}

// Features returns all features. Commands hold the values of their flags, so each call makes new ones.
type Features func() []Feature

// Commands returns those of all features, with the group weir usage among those that inspect.
func (all Features) Commands() Commands {
	places := Commands{}
	for _, f := range all() {
		for place, commands := range f.Commands {
			places[place] = append(places[place], commands...)
		}
	}
	places[Inspect] = append(places[Inspect], Group(Usage, "Import raw usage, and show how it is counted", places[Usage]...))
	delete(places, Usage)
	return places
}

// Commands holds commands by their place in weir help.
type Commands map[string][]*Command

// The places.
const (
	Try     = "try"
	SetUp   = "setup"
	Run     = "run"
	Inspect = "look"
	Act     = "act"
	Usage   = "usage" // below weir usage
)
