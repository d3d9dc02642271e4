package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/replication"
)

// stream checks what the relay needs to read the write-ahead log.
func (d *Doctor) stream(ctx context.Context) {
	defer d.Turns.take(d.place.server)()
	slot, err := replication.Inspect(ctx, d.db, d.Config.Replication.Slot)
	if d.failed("slot", err) {
		return
	}
	d.walSettings(ctx, slot)
	d.publication(ctx)
	d.slot(ctx, slot)
	d.absentStandbys(ctx, slot)
	d.probe(ctx)
}

// onDemandSQL asks whether the server decodes with wal_level = replica too, for as long as it has a logical slot.
const onDemandSQL = `current_setting('effective_wal_level', true) IS NOT NULL`

// decodes reports whether a server can decode with a wal_level.
func decodes(level string, onDemand bool) bool {
	return strings.EqualFold(level, "logical") || onDemand && !strings.EqualFold(level, "minimal")
}

// Decodes reports whether a server's wal_level allows a logical slot.
func Decodes(ctx context.Context, db *connect.Pool) (bool, error) {
	var level string
	var onDemand bool
	if err := db.QueryRow(ctx, `SELECT current_setting('wal_level'), `+onDemandSQL).Scan(&level, &onDemand); err != nil {
		return false, fmt.Errorf("read wal_level: %w", err)
	}
	return decodes(level, onDemand), nil
}

func (d *Doctor) walSettings(ctx context.Context, slot replication.SlotInfo) {
	var level string
	var slots, usedSlots, senders, usedSenders int
	var keep int64
	var onDemand bool
	err := d.db.QueryRow(ctx, `
SELECT current_setting('wal_level'), `+onDemandSQL+`,
       current_setting('max_replication_slots')::int, (SELECT count(*) FROM pg_replication_slots),
       current_setting('max_wal_senders')::int, (SELECT count(*) FROM pg_stat_replication),
       (SELECT setting::bigint FROM pg_settings WHERE name = 'max_slot_wal_keep_size')`).
		Scan(&level, &onDemand, &slots, &usedSlots, &senders, &usedSenders, &keep)
	if d.failed("wal_level", err) {
		return
	}
	switch {
	case !decodes(level, onDemand):
		d.add("wal_level", Fail, "set wal_level = logical and restart the server (on a managed one, enable logical replication), or set replication.enabled to false",
			"is %s, so the relay can't read the WAL, and polls the table instead", level)
	case level != "logical":
		d.ok("wal_level", "is %s, which is enough: this server turns on logical decoding while it has a logical slot", level)
	default:
		d.ok("wal_level", "is logical")
	}
	if !slot.Exists && usedSlots >= slots {
		d.add("max_replication_slots", Fail, "raise it and restart the server, or drop a slot that nobody reads", "all %d slots are in use", slots)
	}
	if !slot.Active && usedSenders >= senders {
		d.add("max_wal_senders", Fail, "raise it and restart the server", "all %d senders are in use", senders)
	}
	limit := d.Config.Replication.MaxRetainedWAL
	switch {
	case keep < 0 && limit == 0:
		d.add("max_slot_wal_keep_size", Warn, "set it in Postgres, or set replication.max_retained_wal in weir",
			"isn't set, and neither is replication.max_retained_wal: a slot that nobody reads fills the server's disk")
	case keep < 0:
		d.add("max_slot_wal_keep_size", Note, "set it to what the disk can spare", "isn't set: replication.max_retained_wal (%s) protects the disk only while weir runs", units.Size(limit))
	case keep < 1024: // MB
		d.add("max_slot_wal_keep_size", Warn, "raise it to a few GB",
			"is only %d MB: even if the relay stops only briefly, it loses its replication slot, and has to recount the "+
				"items in each state. Nothing is sent twice because of that", keep)
	default:
		d.ok("max_slot_wal_keep_size", "is %d MB", keep)
	}
}

// publication checks that the publication exists. Package replication checks its contents when it connects.
func (d *Doctor) publication(ctx context.Context) {
	name := d.Config.Replication.Publication
	published, err := migrations.Published(ctx, d.db, name)
	switch {
	case d.failed("publication", err):
	case !published:
		fix := "run weir migrate up, which recreates it"
		if name != "weir" {
			fix = fmt.Sprintf("define %s like the publication weir, or set replication.publication to weir", name)
		}
		d.add("publication", Fail, fix,
			"the publication %s doesn't publish the columns of weir.deliveries that the relay reads", name)
	default:
		d.ok("publication", "the publication %s publishes weir.deliveries", name)
	}
}

// slot checks that the slot works: it may exist and be invalid.
func (d *Doctor) slot(ctx context.Context, s replication.SlotInfo) {
	name := d.Config.Replication.Slot
	var database string
	if err := d.db.QueryRow(ctx, `SELECT current_database()`).Scan(&database); d.failed("slot", err) {
		return
	}
	switch {
	case !s.Exists:
		d.add("slot", Note, "", "%s doesn't exist yet; the relay creates it when it starts", name)
	case s.Lost():
		d.add("slot", Warn, "start the relay: it creates a new slot, and finds missed items in the table",
			"%s is invalid (%s %s)", name, s.WALStatus, s.Invalidation)
	case !s.Logical || s.Plugin != "pgoutput":
		d.add("slot", Fail, "choose another name with replication.slot",
			"%s isn't a pgoutput slot, so it belongs to another program", name)
	case s.Database != database:
		d.add("slot", Fail, "choose another name with replication.slot: all databases of a server share the names of slots", "%s belongs to database %s, so a relay here can't stream from it", name, s.Database)
	case !s.Active:
		since := ""
		if s.InactiveSince != nil {
			since = " since " + units.Time(*s.InactiveSince)
		}
		d.add("slot", Warn, "start the relay, or drop the slot with weir slot drop", "nobody reads %s%s; the server keeps %s of WAL for it", name, since, units.Bytes(s.RetainedBytes))
	case s.WALStatus == "unreserved":
		d.add("slot", Warn, "raise max_slot_wal_keep_size", "the server is about to invalidate %s, for which it keeps %s of WAL", name, units.Bytes(s.RetainedBytes))
	default:
		d.slotReader(ctx, s)
	}
}

// streamPatience limits each check of the stream. A URL may name several hosts, and each that hangs costs the connect
// timeout, 10 s by default.
const streamPatience = time.Minute

// probe connects for replication as the relay does. The catalogs don't say who may do that: managed servers have special roles
// for it, and there may be a pooler in between.
func (d *Doctor) probe(ctx context.Context) {
	const check = "replication"
	if d.lacksStreamURL() {
		d.add(check, Note, "", "wasn't tried, since that needs the relays' database.replication_url")
		return
	}
	if file := d.Config.Database.ReplicationURL.UnreadableFile(); d.roles.person && file != "" {
		d.add(check, Note, "", "wasn't tried, since that needs the relays' file %s", file)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, streamPatience)
	defer cancel()
	source, user, database, err := replication.Probe(ctx, lanes.Replication(d.Config, d.Database.Logger))
	if err != nil {
		d.add(check, Fail, probeFix(err), "can't connect for replication: %s", pgerr.Text(err))
		return
	}
	if d.db == nil { // there is nothing to compare it with
		d.ok(check, "connects")
		return
	}
	if d.sameDatabase(ctx, source.SystemID, database) {
		d.tryStream(ctx)
	}
	d.streamRole(ctx, user)
}

// tryStream streams from a temporary slot.
func (d *Doctor) tryStream(ctx context.Context) {
	const check = "stream"
	if slices.ContainsFunc(d.findings, func(f Finding) bool { return f.Check == "wal_level" && f.Level == Fail }) {
		return // it would fail for the same reason
	}
	ctx, cancel := context.WithTimeout(ctx, streamPatience)
	defer cancel()
	tried, err := replication.Rehearse(ctx, lanes.Replication(d.Config, d.Database.Logger))
	switch {
	case err != nil:
		d.add(check, Fail, probeFix(err), "the WAL can't be read: %s", pgerr.Text(err))
	case tried.Standby != nil:
		d.add(check, Warn, tried.Standby.Fix()+"; or set replication.enabled to false", "weir polls instead: %v", tried.Standby)
	case tried.Full:
		d.add(check, Note, "", "wasn't tried, because the server has no free replication slot for the test. "+
			"A running relay needs no slot besides its own")
	case tried.Waited:
		who, end := d.culprit(ctx, func(t locks.Transaction) int {
			if t.Writes { // a new slot waits for it
				return 1
			}
			return 0
		}, "wait for those transactions to end")
		d.add(check, Warn, end, "a relay that needs a new replication slot would poll the table for now, "+
			"because the server creates a slot only after all running transactions have ended%s", who)
	default:
		d.ok(check, "the WAL can be read, as tried with a temporary slot")
	}
}

// streamRole checks that the stream's role has REPLICATION and nothing else: whoever has its password can read the whole
// server.
func (d *Doctor) streamRole(ctx context.Context, role string) {
	const check = "stream role"
	var same, super, granted bool
	err := d.db.QueryRow(ctx, `
SELECT r.rolname = current_user, r.rolsuper,
       EXISTS (SELECT FROM pg_class c
                WHERE c.relnamespace = to_regnamespace('weir') AND c.relkind IN ('r', 'p', 'v')
                  AND has_table_privilege(r.oid, c.oid, 'SELECT, INSERT, UPDATE, DELETE'))
  FROM pg_roles r
 WHERE r.rolname = $1`, role).Scan(&same, &super, &granted)
	switch {
	case errors.Is(err, pgx.ErrNoRows): // a managed server or a pooler may use another name for it
	case d.failed(check, err):
	case same: // config warns of it
	case super:
		d.add(check, Warn, fmt.Sprintf("ALTER ROLE %s NOSUPERUSER REPLICATION", pgx.Identifier{role}.Sanitize()),
			"%s is a superuser, but reading the WAL only needs REPLICATION", role)
	case granted:
		d.add(check, Warn, "REVOKE its privileges on the tables in schema weir",
			"%s may use weir's tables, but reading the WAL only needs REPLICATION", role)
	default:
		d.ok(check, "%s has REPLICATION and no other privilege here", role)
	}
}

// sameDatabase checks that both connection strings lead to the same database.
func (d *Doctor) sameDatabase(ctx context.Context, system, database string) (same bool) {
	var id, name string
	err := d.db.QueryRow(ctx, `SELECT system_identifier::text, current_database() FROM pg_control_system()`).Scan(&id, &name)
	switch {
	case pgerr.Is(err, "42501"): // a managed server may refuse it
		d.ok("replication", "connects")
	case d.failed("replication", err):
	case id != system || name != database:
		d.add("replication", Fail, "point both URLs at the same database",
			"database.url leads to database %s (system identifier %s), but database.replication_url leads to %s (system "+
				"identifier %s)", name, id, database, system)
		return false
	default:
		d.ok("replication", "connects")
	}
	return err == nil || pgerr.State(err) != ""
}

func probeFix(err error) string {
	state := pgerr.State(err)
	if state == "" {
		if permanent, ok := errors.AsType[*replication.PermanentError](err); ok {
			return permanent.Hint
		}
		return "check database.replication_url: it must be the server's own address, not a pooler's"
	}
	if state == "08P01" {
		return "set database.replication_url to the server's own address: there is a pooler in between"
	}
	if hint := Explain(err); hint != "" {
		return hint
	}
	return fmt.Sprintf("look up SQLSTATE %s in the Postgres manual", state)
}
