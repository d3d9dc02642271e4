package explain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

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

// IsTimeout reports whether an error of Read comes from a statement_timeout.
func IsTimeout(err error) bool { return pgerr.Is(err, "57014") }

// TimedOut reports whether the report lacks a database or a part because of a statement_timeout.
func (r *Report) TimedOut() bool {
	return slices.ContainsFunc(r.reader.sources.all, func(d *source) bool { return d.timedOut || IsTimeout(d.err) })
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
