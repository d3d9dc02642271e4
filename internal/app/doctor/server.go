package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/migrations"
)

// server checks the server's version, role, settings and clock.
func (d *Doctor) server(ctx context.Context) {
	var version int
	var name, encoding string
	var standby bool
	var synchronous, standbys string
	before := time.Now()
	var clock time.Time
	err := d.db.QueryRow(ctx, `
SELECT current_setting('server_version_num')::int, current_setting('server_version'), current_setting('server_encoding'),
       pg_is_in_recovery(), current_setting('synchronous_commit'), current_setting('synchronous_standby_names'), clock_timestamp()`).
		Scan(&version, &name, &encoding, &standby, &synchronous, &standbys, &clock)
	after := time.Now()
	if d.failed("server", err) {
		return
	}
	switch major := version / 10000; {
	case major < oldestServer:
		d.add("server", Fail, fmt.Sprintf("upgrade the server to Postgres %d or newer", oldestServer), "Postgres %s is too old: its publications have no column lists", name)
	case major > newestServer:
		d.add("server", Warn, "check whether there is a newer version of weir", "Postgres %s is newer than %d, the newest with which weir is tested", name, newestServer)
	default:
		d.ok("server", "Postgres %s", name)
	}
	if encoding != "UTF8" {
		d.add("encoding", Fail, "use a database with ENCODING 'UTF8'", "is %s, but weir needs UTF8", encoding)
	}
	if standby {
		d.add("primary", Fail, "set database.url to the primary", "this server is a standby, which is read-only")
	}
	switch {
	case synchronous == "off":
		d.add("synchronous_commit", Warn, "set synchronous_commit = on for the roles of weir and of your application",
			"is off: if the server crashes, it may lose the latest commits, even of items that were already sent")
	case standbys != "":
		d.add("synchronous_commit", Note, "",
			"commits wait for the standbys in synchronous_standby_names. A relay may then learn of an item before the item is "+
				"visible, and simply tries again")
	}
	d.clock(clock, before, after)
	d.pooler()
}

// The oldest version of Postgres that weir supports, and the newest with which it is tested.
const (
	oldestServer = 15
	newestServer = 18
)

// clock compares the server's clock with this machine's. The server read its clock between before and after.
func (d *Doctor) clock(read, before, after time.Time) {
	offset := read.Sub(before.Add(after.Sub(before) / 2))
	slack := after.Sub(before) / 2
	d.ahead = &offset
	if offset.Abs() > slack+server.ClockMost {
		wrong := &server.ClockError{Ahead: offset, Of: "this machine's"}
		d.add("clock", Fail, wrong.Fix(), "%v", wrong)
		return
	}
	if offset.Abs() <= slack+2*time.Second {
		d.ok("clock", "the server's clock and this machine's agree within %s",
			units.Duration((offset.Abs() + slack).Round(time.Millisecond)))
		return
	}
	d.add("clock", Warn, "run a time service such as NTP on both machines",
		"the server's clock differs from this machine's by %s: usage near the end of an hour may be billed in the wrong hour",
		units.Age(offset.Abs().Round(time.Second)))
}

// schema checks the migrations. It reports whether there is a schema for further checks.
func (d *Doctor) schema(ctx context.Context) bool {
	const check = "schema"
	var present bool
	err := d.db.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = 'weir' AND c.relname = 'deliveries')`).Scan(&present)
	if d.failed(check, err) {
		return false
	}
	if !present {
		renamed, err := migrations.Renamed(ctx, d.db)
		switch {
		case d.failed(check, err):
		case renamed != "":
			d.add(check, Fail, renamed, "somebody has renamed or moved weir's tables")
		default:
			d.add(check, Fail, "run weir migrate up", "doesn't exist")
		}
		return false
	}
	difference, err := migrations.Compare(ctx, d.db)
	switch {
	case pgerr.Missing(err):
		d.add(check, Note, "", "exists; its version is unknown, because this role may not read weir.migrations")
	case d.failed(check, err):
	case difference.Older():
		d.add(check, Fail, "run weir migrate up", "is older than this program: it lacks %s", missing(difference))
	case difference.Newer():
		d.add(check, Warn, "use the version of weir that migrated this database",
			"is newer than this program, which doesn't know %s", unknown(difference))
	default:
		d.ok(check, "is at version %d", migrations.Latest())
	}
	return true
}

// collation checks that text still sorts as it did when the indexes were built: a newer C library or ICU may have changed
// that. weir's own indexes don't depend on it, but those of producers' tables may.
func (d *Doctor) collation(ctx context.Context) {
	var database string
	var recorded, actual *string // NULL if the order never changes
	err := d.db.QueryRow(ctx, `
SELECT datname, datcollversion, pg_database_collation_actual_version(oid)
  FROM pg_database
 WHERE datname = current_database()`).Scan(&database, &recorded, &actual)
	switch {
	case d.failed("collation", err):
	case recorded == nil || actual == nil:
		d.ok("collation", "the sort order doesn't depend on the system's libraries")
	case *recorded != *actual:
		name := pgx.Identifier{database}.Sanitize()
		d.add("collation", Warn, fmt.Sprintf("REINDEX DATABASE %s, then ALTER DATABASE %s REFRESH COLLATION VERSION", name, name),
			"the system's library sorts text by version %s, but the database's indexes were built with %s: "+
				"weir's indexes are safe, but those of other tables may miss rows "+
				"and allow duplicates", *actual, *recorded)
	default:
		d.ok("collation", "the system's library sorts text by version %s, as when the indexes were built", *actual)
	}
}
