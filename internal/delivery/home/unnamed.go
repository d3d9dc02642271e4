package home

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Only the setting home tells a snapshot at the original's address from the original. So live billing doesn't begin
// without it. A database that has billed without it goes on, and a person is asked.

// NeedsName is the Aside of a lane that waits for the setting, and NameAdvice what to do about it.
const (
	NeedsName  = "the lane is live, and the settings have no `home`, without which a copy of this database could bill customers again"
	NameAdvice = "add `home: production` to the relays' settings, and restart them. Give staging and other copies of the " +
		"database a different `home`"
)

// AwaitsName reports whether a relay without the setting home must leave the lane l alone: it is live, and the database
// has never billed at its provider.
func (d Destinations) AwaitsName(name string, l Lane) bool {
	if l.Mode != live || len(d[name]) > 0 {
		return false
	}
	for _, lanes := range d {
		for _, known := range lanes {
			if known.Type == l.Type {
				return false
			}
		}
	}
	return true
}

const billsUnnamedSQL = `SELECT EXISTS (SELECT FROM weir.home WHERE name = '' AND destinations ?| $1::text[])`

// BillsUnnamed reports whether one of lanes has sent live items, although no relay has given the database a home.
func BillsUnnamed(ctx context.Context, db machine.DB, lanes []string) (bool, error) {
	return fetch.Value[bool](ctx, db, "check whether the setting home is missing", billsUnnamedSQL, lanes)
}
