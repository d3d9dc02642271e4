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
	"github.com/weir-relay/weir/machine"
)

// Console is the handler of all pages.
type Console struct {
	settings config.Console
	version  string
	log      *slog.Logger
	read     *admin.Database // for pages: read only, and no statement may take long
	act      *admin.Database // for what a person has asked for, and may take long

	life context.Context // ends streams and jobs
	end  context.CancelFunc

	handler    http.Handler
	templates  map[string]*template.Template
	users      *config.Rotating
	invitation *invitation   // nil without Invite
	reading    chan struct{} // a value for each page that is being read
	feeds      feeds
	jobs       jobs
	lastSeen   atomic.Pointer[machine.Glance] // set by each look that reaches the database
}

// patience is how long a page waits for the database, and an open page for its next update.
func (c *Console) patience() time.Duration { return max(5*time.Second, 10*c.settings.QueryTimeout) }
