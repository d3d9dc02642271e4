package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// This file creates, checks and drops the replication slot and its publication.

// checkOwnership returns an error if the slot isn't weir's, or if it belongs to another database, and so to another
// relay. Slot names are shared by all databases of a server.
func checkOwnership(name string, slot SlotInfo, database string) error {
	const hint = "set replication.slot to another slot name, one that nothing else on this server uses"
	switch {
	case !slot.Exists:
		return nil
	case !slot.Logical || slot.Temporary || slot.Plugin != "pgoutput":
		return permanent(fmt.Errorf("slot %s is not weir's: its plugin is %q, not pgoutput", name, slot.Plugin), hint)
	case slot.Database != database:
		return permanent(fmt.Errorf("slot %s belongs to database %s, not to %s", name, slot.Database, database), hint)
	}
	return nil
}

// create creates the slot, and counts the table as of the slot's start. It waits until every transaction that is
// running now has ended.
//
// THE ORDER: the snapshot that CREATE_REPLICATION_SLOT exports can be imported only until the connection's next
// command. So the connection must stay idle until PositionStore.Reset has had time to import it.
func (c *connection) create(ctx context.Context, positions PositionStore, source Source) (LSN, error) {
	made, err := pglogrepl.ParseCreateReplicationSlot(c.pg.PgConn().Exec(ctx, c.createCommand(source.Slot)))
	if err != nil {
		return 0, c.noSlot(fmt.Errorf("create slot: %w", err))
	}
	at, err := pglogrepl.ParseLSN(made.ConsistentPoint)
	if err != nil {
		return 0, fmt.Errorf("create slot: %w", err)
	}
	if err := c.whileExported(ctx, func() error { return positions.Reset(ctx, source, at, made.SnapshotName) }); err != nil {
		// Without counts the slot is useless, and it would keep WAL while nobody reads it.
		return 0, errors.Join(fmt.Errorf("%w: count at the new slot's snapshot: %w", errPositionStore, err), c.drop(ctx, source.Slot))
	}
	return at, nil
}

// exportFor is how long a snapshot stays exported. The export is an open transaction. So that a frozen relay can't keep
// it open, open has the server end the session after twice this time.
const exportFor = connect.BriefWait

// whileExported runs count. If count takes longer than exportFor, whileExported ends the export with an empty command,
// so that the server doesn't close the connection and release its lock. A transaction that has already imported the
// snapshot isn't affected.
func (c *connection) whileExported(ctx context.Context, count func() error) error {
	counting, counted := context.WithCancel(ctx)
	var ending crash.Group
	ending.Go(func() {
		if wait.For(counting, exportFor) == nil {
			ctx, cancel := withShortTimeout(ctx)
			defer cancel()
			_, _ = c.pg.Exec(ctx, "SELECT") // if the connection is lost, its next command fails too
		}
	})
	defer ending.Wait()
	defer counted()
	return count()
}

// createCommand returns the command that creates the slot. From Postgres 17 on it asks for a failover slot, which
// standbys can synchronise.
func (c *connection) createCommand(slot string) string {
	options := "SNAPSHOT 'export'"
	if c.version >= 170000 {
		options += ", FAILOVER true"
	}
	return fmt.Sprintf("CREATE_REPLICATION_SLOT %s LOGICAL pgoutput (%s)", slot, options)
}

// drop removes the slot, which nobody may be reading.
func (c *connection) drop(ctx context.Context, slot string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.config.FlushTimeout)
	defer cancel()
	_, err := c.pg.PgConn().Exec(ctx, "DROP_REPLICATION_SLOT "+slot).ReadAll()
	if err != nil && pgerr.State(err) != undefinedObject {
		return fmt.Errorf("drop slot: %w", err)
	}
	return nil
}

// Reasons for creating a slot. Status.Recreations counts all but the first.
const (
	ReasonFirst       = "first"          // neither a slot nor a position exists: weir is new here
	ReasonMissing     = "slot_missing"   // dropped, or not synchronised to the standby that is now the primary
	ReasonLost        = "slot_lost"      // the server removed WAL that the slot needs, or invalidated the slot
	ReasonUncounted   = "no_position"    // the position store has no position in this WAL
	ReasonAhead       = "slot_ahead"     // somebody moved the slot past the counted position
	ReasonRewound     = "log_rewound"    // the WAL ends before the counted position: an old copy of the server runs
	ReasonSystem      = "other_system"   // another server: restored, or the host name in the URL moved
	ReasonTimeline    = "other_timeline" // a standby without a synchronised slot was promoted
	ReasonPublication = "publication"    // the slot begins before its publication was created
	ReasonUnreadable  = "unreadable"     // the server can't read the slot's WAL: files are missing or damaged
	ReasonRetainedWAL = "retained_wal"   // the slot retained more WAL than Config.MaxRetainedWAL
)

// Reasons returns the reasons that Status.Recreations counts.
func Reasons() []string {
	return []string{ReasonMissing, ReasonLost, ReasonUncounted, ReasonAhead, ReasonRewound, ReasonSystem, ReasonTimeline,
		ReasonPublication, ReasonUnreadable, ReasonRetainedWAL}
}

const publicationSQL = `
SELECT p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate AND bool_and(t.rowfilter IS NULL),
       coalesce(array_agg(t.tablename || '.' || c.name) FILTER (WHERE c.name IS NOT NULL), '{}')::text[]
  FROM pg_catalog.pg_publication p
  LEFT JOIN pg_catalog.pg_publication_tables t
         ON t.pubname = p.pubname AND t.schemaname = $2
  LEFT JOIN LATERAL unnest(t.attnames) c (name) ON true
 WHERE p.pubname = $1
 GROUP BY p.oid, p.pubinsert, p.pubupdate, p.pubdelete, p.pubtruncate`

// errIncomplete reports that the publication doesn't exist, or leaves something out.
var errIncomplete = errors.New("the publication doesn't have everything that weir reads")

// checkPublication returns an error unless the publication has everything that package pgoutput decodes.
func checkPublication(ctx context.Context, db DB, name string) error {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	var complete bool
	var published []string
	err := db.QueryRow(ctx, publicationSQL, name, pgoutput.Schema).Scan(&complete, &published)
	repair := "run `weir migrate up`, which repairs it with ALTER PUBLICATION; never drop it"
	if name != "weir" {
		repair = "use ALTER PUBLICATION to give it the tables and options of the publication \"weir\"; never drop it"
	}
	incomplete := func(format string, args ...any) error {
		return permanent(fmt.Errorf("%w: %s", errIncomplete, fmt.Sprintf(format, args...)), repair)
	}
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return permanent(fmt.Errorf("%w: publication %s is not in the database that the replication URL names", errIncomplete, name),
			"run `weir migrate up`, or name the database that has it in the replication URL")
	case err != nil:
		return fmt.Errorf("check publication: %w", err)
	case !complete:
		return incomplete("publication %s leaves out rows or operations", name)
	}
	missing := slices.DeleteFunc(pgoutput.Columns(), func(column string) bool { return slices.Contains(published, column) })
	if len(missing) > 0 {
		return incomplete("publication %s lacks %s", name, strings.Join(missing, ", "))
	}
	return nil
}
