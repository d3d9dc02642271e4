package databases

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file compares the names and tenants of several databases, and tells each what it may bill.

// openSQL returns the tenants to check. A failover may lose one side of a move, so moves are checked for a day.
const openSQL = `
(SELECT tenant_key, state, moves, moved_at, '' FROM weir.tenants WHERE state = 'unchecked' LIMIT 10000)
 UNION ALL
SELECT tenant_key, state, moves, moved_at, '' FROM weir.tenants WHERE state = 'shared'
 UNION ALL
SELECT tenant_key, state, moves, moved_at, '' FROM weir.tenants WHERE moved_at > now() - interval '1 day'`

// checked is a database during a Check.
type checked struct {
	Listed
	err   error // it is left out since
	name  Name
	open  map[string]stay // its tenants to check
	stays map[string]stay // later: the tenants that any database has to check
}

// Check holds the windows of databases that have the same name, and those of tenants that are in two databases. It
// releases the others. Any number of processes may call it at any time. patience limits each step in each database.
//
// It returns an error for each database that has failed. No tenant is released then, since it may be in that one.
//
// THE ORDER MATTERS: a tenant is listed in its own database before the others are read. So of two databases that get
// it at once, at least one sees the other.
func Check(ctx context.Context, databases []Listed, patience time.Duration) error {
	_, err := check(ctx, databases, patience)
	return err
}

func check(ctx context.Context, databases []Listed, patience time.Duration) (all []*checked, _ error) {
	for _, d := range databases {
		all = append(all, &checked{Listed: d})
	}
	each := func(do func(context.Context, *checked) error) (complete bool) {
		errs := fanout.Each(ctx, all, fanout.Limits{Within: patience}, func(ctx context.Context, _ int, d *checked) error {
			if d.err != nil {
				return d.err
			}
			return do(ctx, d)
		})
		for i, d := range all {
			d.err = errs[i]
		}
		return errors.Join(errs...) == nil
	}
	each(func(ctx context.Context, d *checked) (err error) {
		if d.name, err = ReadName(ctx, d.DB); err == nil {
			d.open, err = readStays(ctx, d.DB, openSQL)
		}
		return err
	})
	open := map[string]stay{}
	for _, d := range all {
		maps.Copy(open, d.open)
	}
	tenants := slices.Collect(maps.Keys(open))
	complete := each(func(ctx context.Context, d *checked) (err error) {
		if len(tenants) > 0 {
			d.stays, err = readStays(ctx, d.DB, staysSQL, tenants)
		}
		return err
	})
	homes := map[string][]*checked{}
	for _, d := range all {
		for tenant := range d.stays {
			homes[tenant] = append(homes[tenant], d)
		}
	}
	each(func(ctx context.Context, d *checked) error {
		var changes []change
		for tenant := range d.stays {
			if c, ok := d.judge(tenant, homes[tenant], complete); ok {
				changes = append(changes, c)
			}
		}
		return d.tell(ctx, d.judgeName(all), changes)
	})
	var failed []error
	for _, d := range all {
		failed = append(failed, fanout.Wrap(d.Label, d.err))
	}
	return all, errors.Join(failed...)
}

// judgeName returns what the database should store about its name. A clone has its original's label, and waits while
// that database can't be read.
func (d *checked) judgeName(all []*checked) Name {
	n := d.name
	if n.Name == nil {
		return n
	}
	n.CheckedAs, n.Twin = d.Label, ""
	for _, o := range all {
		switch {
		case o == d:
		case o.err == nil && o.name.Same(d.name):
			n.CheckedAs, n.Twin = d.name.CheckedAs, o.Label
			return n
		case o.err != nil && (o.Label == d.name.CheckedAs || o.Label == d.name.Twin):
			n = d.name
		}
	}
	return n
}

// change is a new state of a tenant, as place.sql takes it.
type change struct {
	Tenant string `json:"tenant"`
	Was    stay   `json:"was"`
	State  string `json:"state"`
	Other  string `json:"other,omitempty"`
}

// judge decides a tenant's state in d, among the databases that know it. It is billed where its latest move has arrived,
// if it is nowhere else.
func (d *checked) judge(tenant string, homes []*checked, complete bool) (c change, changed bool) {
	mine := d.stays[tenant]
	c = change{Tenant: tenant, Was: mine}
	arrived := false
	for _, o := range homes {
		if its := o.stays[tenant]; o != d {
			if its.State != moved || its.Moves > mine.Moves {
				c.Other = o.Label
			}
			arrived = arrived || its.Moves > mine.Moves || its.Moves == mine.Moves && its.State != moved
		}
	}
	sure := complete && mine.same(d.open[tenant]) // the others were read after it got this state
	switch {
	case mine.State == moved:
		c.State, c.Other = moved, ""
		return c, sure && !arrived
	case c.Other != "":
		c.State = shared
		return c, mine.State != shared
	default:
		c.State = here
		return c, sure && mine.State != here
	}
}

// nameCheckedSQL wakes all windows that wait if the name is taken, so that they are seen to be held; otherwise the held ones.
const nameCheckedSQL = `
WITH named AS (
    UPDATE weir.cursors SET checked_as = nullif($2, ''), twin = nullif($3, '') WHERE source = 'usage' AND database_name = $1
)
UPDATE weir.windows SET next_at = now() WHERE next_at > now() AND ($3 <> '' OR held IS NOT NULL)`

const knownTenantsSQL = `
INSERT INTO weir.tenants (tenant_key)
SELECT c ->> 'tenant' FROM jsonb_array_elements($1::text::jsonb) c
    ON CONFLICT DO NOTHING`

var placeSQL = statement("place", store.Variables{"changes": "$1"})

// tell stores what has changed.
func (d *checked) tell(ctx context.Context, n Name, changes []change) error {
	if n == d.name && len(changes) == 0 {
		return nil
	}
	return store.Interrupting(ctx, d.DB, d.Label, func(tx pgx.Tx) error {
		var b pgx.Batch
		if n != d.name {
			b.Queue(nameCheckedSQL, n.Name, n.CheckedAs, n.Twin)
		}
		if len(changes) > 0 {
			text, _ := json.Marshal(changes) // texts, numbers and times of Postgres: it can't fail
			b.Queue(knownTenantsSQL, string(text))
			b.Queue(placeSQL, string(text))
		}
		return tx.SendBatch(ctx, &b).Close()
	})
}

const uncheckedSQL = `SELECT EXISTS (SELECT FROM weir.windows WHERE held IS NOT NULL AND held IN ('tenant_unchecked', 'name_unchecked'))`

// Unchecked reports whether windows are held until a Check.
func Unchecked(ctx context.Context, db store.DB) (waits bool, err error) {
	err = store.Reading(ctx, db, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, uncheckedSQL).Scan(&waits)
	})
	return waits, fetch.Wrap("look for usage that is held until the databases are compared", err)
}
