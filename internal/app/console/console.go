package console

import (
	"context"
	"html/template"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/machine"
)

// Console is the handler of all pages. With several databases, it serves the pages about all of them and signs people in, and
// each database has a Console of its own below it.
type Console struct {
	config   *config.Config
	settings config.Console
	version  string
	log      *slog.Logger
	read     *admin.Database // for pages: read only, and no statement may take long; nil above several databases
	act      *admin.Database // for what a person has asked for, and may take long

	front     *Console    // the one above this one, or else this one
	prefix    string      // of its pages, below the base path: db/LABEL/, or ""
	databases []*database // below it
	close     func()      // closes the pools

	life context.Context // ends streams and jobs
	end  context.CancelFunc

	desks      []kit.Desk
	handler    http.Handler
	menu       []menuEntry
	templates  map[string]*template.Template
	users      *config.Rotating
	invitation *invitation   // nil without Invite
	reading    chan struct{} // a value for each page that is being read
	feeds      feeds
	jobs       jobs
	lastSeen   atomic.Pointer[machine.Glance] // set by each look that reaches the database
}

// menuEntry leads to a route that has a key.
type menuEntry struct {
	Name, Path, Key string
	badge           func(machine.Glance) int64
}

// database is one of several. Its Console has its own limits, so one that hangs takes nothing from the others.
type database struct {
	*Console
	pages       func() http.Handler
	server      *server
	summary     atomic.Pointer[summary] // set by whoever has set summarizing
	summarizing atomic.Bool
}

// server limits how many of a server's databases are read at once for the pages about all.
type server struct {
	databases           int
	summaries, searches chan struct{}
}

func newServer() *server {
	return &server{summaries: make(chan struct{}, perServer), searches: make(chan struct{}, perServer)}
}

// patience is how long a page waits for the database, and an open page for its next update.
func (c *Console) patience() time.Duration { return max(5*time.Second, 10*c.settings.QueryTimeout) }
