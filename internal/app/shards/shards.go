// Package shards reaches all databases of a configuration.
//
// Each database has a whole schema of its own, and none knows of the others. Only what concerns a provider's account, or a
// tenant who has moved, reads several of them.
//
// # Failure
//
// Pools connect when they are first used, so opening a set never fails because a database is down. Each reports the failure
// of every database by itself, and one that hangs holds up no other.
package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
)

// Database is one database of a configuration.
type Database struct {
	Label    string         // "" if the configuration has no list
	Settings *config.Config // for this database
	Pool     *connect.Pool
}

// Set is all databases of a configuration, in its order.
type Set []*Database

// Open returns all databases that the settings list, even if they are for one of them; without a list, the only one. open
// returns a pool that isn't connected yet.
func Open(c *config.Config, open func(*config.Config) (*connect.Pool, error)) (Set, error) {
	all := []*config.Config{c}
	if labels := c.Labels(); labels != nil {
		all = nil
		for _, label := range labels {
			all = append(all, c.For(label))
		}
	}
	var s Set
	for _, one := range all {
		d := &Database{Label: one.Label(), Settings: one}
		var err error
		if d.Pool, err = open(one); err != nil {
			s.Close()
			return nil, d.Wrap(err)
		}
		s = append(s, d)
	}
	return s, nil
}

// Close closes all pools.
func (s Set) Close() {
	var all crash.Group
	for _, d := range s {
		all.Go(d.Pool.Close)
	}
	all.Wait()
}

// Get returns the database with a label, or nil.
func (s Set) Get(label string) *Database {
	for _, d := range s {
		if d.Label == label {
			return d
		}
	}
	return nil
}

// atOnce limits how many databases Each works on at a time.
const atOnce = 32

// Each calls do for all databases, several at a time, and returns its errors in the order of the set. i is the position
// of d. do sets its own deadline.
func (s Set) Each(ctx context.Context, do func(ctx context.Context, i int, d *Database) error) []error {
	errs := make([]error, len(s))
	places := make(chan struct{}, atOnce)
	var all crash.Group
	for i, d := range s {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			errs[i] = d.Wrap(do(ctx, i, d))
		})
	}
	all.Wait()
	return errs
}

// All is Each with one error, which names each database that has failed.
func (s Set) All(ctx context.Context, do func(ctx context.Context, i int, d *Database) error) error {
	return errors.Join(s.Each(ctx, do)...)
}

// Wrap puts the label before an error, if there is one of each.
func (d *Database) Wrap(err error) error {
	if err == nil || d.Label == "" {
		return err
	}
	return fmt.Errorf("database %s: %w", d.Label, err)
}
