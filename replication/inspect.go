package replication

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// This file reads what the server knows about a slot, and why the server began a new timeline.

// DB is a pgx connection or pool.
type DB interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// withShortTimeout limits the time of a command that doesn't wait for locks or for other transactions.
func withShortTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 15*time.Second)
}

// SlotInfo is a row of pg_replication_slots. Fields that the server's version doesn't have are zero.
type SlotInfo struct {
	Exists    bool   `json:"exists"`
	Logical   bool   `json:"logical"`
	Temporary bool   `json:"temporary"`
	Plugin    string `json:"plugin"`
	Database  string `json:"database"`
	Active    bool   `json:"active"`
	ActivePID int32  `json:"active_pid"`
	Confirmed LSN    `json:"confirmed"`  // confirmed_flush_lsn; 0 while the slot is being created
	ServerLSN LSN    `json:"server_lsn"` // the end of the server's WAL
	// Unconfirmed is the size of the WAL written since Confirmed. It isn't the relay's lag: even a relay that has read
	// everything confirms its position only from time to time, and rarely while the outbox is idle.
	Unconfirmed   int64      `json:"unconfirmed_bytes"`
	RetainedBytes int64      `json:"retained_bytes"` // WAL that the slot keeps on disk: restart_lsn to ServerLSN
	SafeBytes     *int64     `json:"safe_bytes"`     // safe_wal_size; nil: no limit is set, or the slot is lost
	WALStatus     string     `json:"wal_status"`     // reserved, extended, unreserved or lost
	InactiveSince *time.Time `json:"inactive_since"` // Postgres 17 and newer; nil while active
	Invalidation  string     `json:"invalidation"`   // invalidation_reason, Postgres 17 and newer
	Failover      bool       `json:"failover"`       // Postgres 17 and newer
}

// Lost reports whether the slot can no longer be read: the server removed WAL that the slot needs, or invalidated it.
func (s SlotInfo) Lost() bool {
	return s.Exists && (s.WALStatus == "lost" || s.Invalidation != "")
}

// inspectSQL reads the columns that only newer servers have through to_jsonb, so that a missing column is NULL, not an
// error.
const inspectSQL = `
WITH server AS (
    SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END AS lsn
)
SELECT s.slot_type = 'logical',
       s.temporary,
       coalesce(s.plugin::text, ''),
       coalesce(s.database::text, ''),
       s.active,
       coalesce(s.active_pid, 0),
       coalesce(s.confirmed_flush_lsn - '0/0', 0)::bigint,
       coalesce(server.lsn - '0/0', 0)::bigint,
       coalesce(server.lsn - s.confirmed_flush_lsn, 0)::bigint,
       coalesce(server.lsn - s.restart_lsn, 0)::bigint,
       s.safe_wal_size,
       coalesce(s.wal_status, ''),
       (to_jsonb(s)->>'inactive_since')::timestamptz,
       coalesce(to_jsonb(s)->>'invalidation_reason', ''),
       coalesce((to_jsonb(s)->>'failover')::boolean, false),
       current_setting('synchronous_standby_names')
  FROM pg_catalog.pg_replication_slots s, server
 WHERE s.slot_name = $1::text::name`

// Inspect returns what the server knows about a slot. If there is no such slot, Exists is false and the error nil.
func Inspect(ctx context.Context, db DB, slot string) (SlotInfo, error) {
	info, _, err := inspect(ctx, db, slot)
	return info, err
}

// inspect is Inspect, but also returns synchronous_standby_names if the slot exists. watchSlot needs both.
func inspect(ctx context.Context, db DB, slot string) (info SlotInfo, standbyNames string, err error) {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	info = SlotInfo{Exists: true}
	var confirmed, server int64
	err = db.QueryRow(ctx, inspectSQL, slot).Scan(&info.Logical, &info.Temporary, &info.Plugin, &info.Database,
		&info.Active, &info.ActivePID, &confirmed, &server, &info.Unconfirmed, &info.RetainedBytes, &info.SafeBytes,
		&info.WALStatus, &info.InactiveSince, &info.Invalidation, &info.Failover, &standbyNames)
	if errors.Is(err, pgx.ErrNoRows) {
		return SlotInfo{}, "", nil
	}
	if err != nil {
		return SlotInfo{}, "", fmt.Errorf("inspect slot %s: %w", slot, err)
	}
	info.Confirmed, info.ServerLSN = LSN(confirmed), LSN(server)
	return info, standbyNames, nil
}

// promoted is the reason that a timeline history file gives if a standby was promoted. After a point-in-time recovery,
// the reason names the recovery target instead.
const promoted = "no recovery target specified"

// TimelineReason returns why the server switched away from the timeline in since, which has eight hexadecimal digits.
// The reason is "no recovery target specified" after a promotion, or else the target of a point-in-time recovery. If
// the timeline changed several times, a target takes precedence. TimelineReason opens a replication connection.
func TimelineReason(ctx context.Context, config Config, since string) (string, error) {
	was, err := strconv.ParseUint(since, 16, 32)
	if err != nil {
		return "", fmt.Errorf("timeline: need hexadecimal digits, got %q", since)
	}
	c, err := open(ctx, config.withDefaults())
	if err != nil {
		return "", fmt.Errorf("timeline: %w", err)
	}
	defer c.close()
	source, err := c.identify(ctx)
	if err != nil {
		return "", fmt.Errorf("timeline: %w", err)
	}
	if source.Timeline == 1 { // the first timeline has no history file
		return "", nil
	}
	history, err := pglogrepl.TimelineHistory(ctx, c.pg.PgConn(), source.Timeline)
	if err != nil {
		return "", fmt.Errorf("timeline %d: %w", source.Timeline, err)
	}
	return timelineReason(string(history.Content), was), nil
}

// timelineReason reads a timeline history file, which has a line for each earlier timeline: its number, the position at
// which it ended, and the reason.
func timelineReason(history string, since uint64) string {
	reason := ""
	for line := range strings.Lines(history) {
		fields := strings.SplitN(strings.TrimSpace(line), "\t", 3)
		if left, err := strconv.ParseUint(fields[0], 10, 32); err != nil || len(fields) < 3 || left < since {
			continue
		}
		if reason = fields[2]; reason != promoted {
			return reason
		}
	}
	return reason
}
