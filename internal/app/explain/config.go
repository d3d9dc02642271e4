package explain

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/app/unbilled"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/fanout"
)

// Config holds what Read needs.
type Config struct {
	// Databases are all that bill to the same accounts. The first one keeps the invoice lines. Required.
	Databases []Database
	// Lanes has the configured lanes by name. Usage of others is explained too.
	Lanes map[string]Lane
	// Events has the provider's name for each of weir's meters.
	Events map[string]string
	// Patience is how long one of several databases may take for a step before the report goes on without it. Required.
	Patience time.Duration
	// HeldFor returns the words for a value of weir.windows.held. Required.
	HeldFor func(reason string) string
}

// Database is one of the databases.
type Database struct {
	Label string // "" if there is no list
	Pool  *connect.Pool
	// ReadUnbilled returns the usage of all tenants that waits for a person. If it is nil, the report has none.
	ReadUnbilled func(context.Context) (unbilled.Usage, error)
	// ReadComparisons returns how the followed tables compare with their usage. If it is nil, the report has no tables.
	ReadComparisons func(context.Context) ([]follow.Comparison, error)
}

// Lane is what a report needs to know of a lane.
type Lane struct {
	Provider string            // what people call its destination; "" if it has no name of its own
	Aliases  bool              // a customer may have several names
	Features map[string]string // the provider's meter for each feature
}

// source is a database while a report is read.
type source struct {
	Database
	err error // once it is set, the database is left out

	surroundings
	windows []*window
	items   []*items

	unbilled    unbilled.Usage
	unbilledErr error

	comparisons    []follow.Comparison
	comparisonsErr error
}

// sources are all databases, in their order.
type sources struct {
	all      []*source
	patience time.Duration
}

// atOnce limits how many databases are read at a time.
const atOnce = 16

// each calls do for the databases that haven't failed. It returns an error once all have.
func (s sources) each(ctx context.Context, do func(context.Context, *source) error) error {
	if len(s.all) == 1 {
		return do(ctx, s.all[0])
	}
	limits := fanout.Limits{AtOnce: atOnce, Within: s.patience}
	fanout.Each(ctx, s.read(), limits, func(ctx context.Context, _ int, d *source) error {
		if d.err = do(ctx, d); len(s.all) > atOnce { // they may share a server
			d.Pool.Rest()
		}
		return nil
	})
	if len(s.read()) > 0 {
		return nil
	}
	return s.failures()
}

// read returns the databases that haven't failed.
func (s sources) read() (found []*source) {
	for _, d := range s.all {
		if d.err == nil {
			found = append(found, d)
		}
	}
	return found
}

func (s sources) failures() (err error) {
	for _, d := range s.all {
		err = errors.Join(err, fanout.Wrap(d.Label, d.err))
	}
	return err
}

func (s sources) unread() (found []Unread) {
	for _, d := range s.all {
		if d.err != nil {
			found = append(found, Unread{d.Label, pgerr.Text(d.err)})
		}
	}
	return found
}
