package web

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Site is what pages know of the console that serves them.
type Site struct {
	Config   *config.Config
	Settings config.Console
	Log      *slog.Logger
	Read     *admin.Database // for pages: read only, and no statement may take long; nil above several databases
	Act      *admin.Database // for what a person has asked for, and may take long

	Front     *Site   // the one above this one, or else this one
	Prefix    string  // of its pages, below the base path: db/LABEL/, or ""
	Databases []*Site // below it
	Server    *Server // of its database, if that is one of several

	Life     context.Context // ends streams and jobs
	Jobs     Jobs
	Interval time.Duration // between live updates

	needs needs
}

// Patience is how long a page waits for the database, and an open page for its next update.
func (c *Site) Patience() time.Duration { return max(5*time.Second, 10*c.Settings.QueryTimeout) }

// Link returns the address of a page. See QueryOf for pairs.
func (c *Site) Link(path string, pairs ...any) string {
	address := c.Settings.BasePath + c.Prefix + strings.TrimPrefix(path, "/")
	if query := QueryOf(pairs); query != "" {
		address += "?" + query
	}
	return address
}

// Redirect leads to a page. See QueryOf for pairs.
func (c *Site) Redirect(w http.ResponseWriter, r *http.Request, path string, pairs ...any) {
	http.Redirect(w, r, c.Link(path, pairs...), http.StatusSeeOther)
}

// FindItem returns the id of the item with an id or identifier, or 0.
func (c *Site) FindItem(ctx context.Context, name string) (int64, error) {
	id, err := inspect.FindID(ctx, c.Read, name)
	if _, malformed := errors.AsType[*inspect.NameError](err); malformed || errors.Is(err, machine.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	found, err := inspect.Records(ctx, c.Read, inspect.Filter{IDs: []int64{id}, Limit: 1, Brief: true})
	if len(found) == 0 {
		return 0, err
	}
	return id, nil
}
