package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/replication"
)

// place is where a listed database turned out to be. URLs can't tell: a server has many names.
type place struct {
	server   string // its start and its port: clones share the system identifier
	database string
	served   *bool // a relay works on it; nil if unknown
}

// locate finds the place of a listed database.
func (d *Doctor) locate(ctx context.Context) {
	var started time.Time
	var port string
	err := d.db.QueryRow(ctx, `SELECT pg_postmaster_start_time(), current_setting('port'), current_database()`).Scan(&started, &port, &d.place.database)
	if d.failed("databases", err) {
		return
	}
	d.place.server = fmt.Sprint(started.UnixMicro(), ":", port)
	if relays, err := home.Relays(ctx, d.db); err == nil { // other checks report the error
		d.place.served = new(len(relays) > 0)
	}
	if d.Config.Replication.Enabled {
		return
	}
	if s, err := replication.Inspect(ctx, d.db, d.Config.Replication.Slot); err == nil && s.Exists && !s.Active && s.Database == d.place.database {
		d.add("slot", Warn, "drop the slot with weir slot drop",
			"relays poll this database, but it still has the slot %s, for which the server keeps WAL", d.Config.Replication.Slot)
	}
}

// Turns lets one Doctor at a time try the stream on each server, since a server has few slots and senders to spare.
type Turns struct{ servers sync.Map }

func (t *Turns) take(server string) (release func()) {
	if t == nil {
		return func() {}
	}
	turn, _ := t.servers.LoadOrStore(server, &sync.Mutex{})
	turn.(*sync.Mutex).Lock()
	return turn.(*sync.Mutex).Unlock
}

// manySlots is the number of weir's slots on one server from which polling is worth a thought.
const manySlots = 5

// Compare returns what is wrong between databases. Each Doctor has examined one.
func Compare(all []*Doctor) (found []Finding) {
	databases, slots, streaming := map[[2]string]*Doctor{}, map[[2]string]*Doctor{}, map[string][]string{}
	anyServed := slices.ContainsFunc(all, func(d *Doctor) bool { return d.place.served != nil && *d.place.served })
	for _, d := range all {
		c, p := d.Config, d.place
		fail := func(check, fix, format string, args ...any) {
			f := finding(check, Fail, fix, format, args...)
			f.Database = c.Label()
			found = append(found, f)
		}
		if p.server == "" {
			continue
		}
		if other := databases[[2]string{p.server, p.database}]; other != nil {
			fail("databases", "correct "+c.Path("url")+", or remove the entry",
				"is the same database as %s, so its usage would count twice in comparisons with the provider", other.Config.Label())
			continue
		}
		databases[[2]string{p.server, p.database}] = d
		if anyServed && p.served != nil && !*p.served {
			fix := "start another relay (weir run) with the same list of databases, and without relay.group"
			if group := c.Databases[c.Label()].Group; group != "" {
				fix = "this database is in the group " + group + ": start another relay (weir run) with the same list of " +
					"databases, and with relay.group set to " + group
			}
			fail("relays", fix, "relays serve other databases, but none serves this one: its usage isn't billed")
		}
		if !c.Replication.Enabled {
			continue
		}
		if other := slots[[2]string{p.server, c.Replication.Slot}]; other != nil {
			fail("slot", "choose another name with "+c.Path("slot"),
				"%s is also the slot of %s, on the same server: only one of the two databases can use that slot",
				c.Replication.Slot, other.Config.Label())
		}
		slots[[2]string{p.server, c.Replication.Slot}] = d
		streaming[p.server] = append(streaming[p.server], c.Label())
	}
	for _, d := range all {
		if labels := streaming[d.place.server]; len(labels) >= manySlots && labels[0] == d.Config.Label() {
			found = append(found, finding("databases", Warn,
				"set poll to true for each of them under the setting databases, so that relays poll them without a slot",
				"%d databases on one server each need a slot, and each slot reads the whole server's WAL: %s", len(labels), config.Some(labels)))
		}
	}
	return slices.Concat(found, sameNames(all), sharedLevels(all), unlistedWorkers(all))
}
