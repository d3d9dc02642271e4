// Package shards reaches all databases of a configuration.
//
// Each database has a whole schema of its own, and none knows of the others. Only what concerns a provider's account, or a
// tenant who has moved, reads several of them.
//
// # Failure
//
// Pools connect when they are first used, so opening a set never fails because a database is down. Visit reports the
// failure of every database by itself, and one that hangs holds up no other.
package shards

import (
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fanout"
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

// Wrap puts the label before an error, if there is one of each.
func (d *Database) Wrap(err error) error { return fanout.Wrap(d.Label, err) }
