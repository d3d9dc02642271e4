package console

import (
	"context"
	"html/template"
	"net/http"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/sessions"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// Console is the handler of all pages. With several databases, it serves the pages about all of them and signs people in, and
// each database has a Console of its own below it, with its own limits: one that hangs takes nothing from the others.
type Console struct {
	*web.Site
	version  string
	features Features
	door     *Console                       // that of Front, which signs people in
	below    map[string]func() http.Handler // the pages of each of several databases, by label
	close    func()                         // closes the pools
	end      context.CancelFunc             // of Life

	handler      http.Handler
	menu         []menuEntry
	templates    map[string]*template.Template
	users        *config.Rotating
	sessions     *sessions.Open // of the door
	invitation   *invitation    // nil without Invite
	reading      chan struct{}  // a value for each page that is being read
	feeds        feeds
	lastSeen     atomic.Pointer[inspect.Glance] // set by each look that reaches the database
	onlyMessages atomic.Bool                    // likewise: no lane carries usage
}

// Features have the pages.
type Features = kit.Features

// menuEntry leads to a route that has a key.
type menuEntry struct {
	Name, Path, Key string
	badge           func(inspect.Glance) int64
	billing         bool
}
