package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Resume implements replication.PositionStore. It continues from the slot's row if that belongs to the same WAL as
// source, and otherwise returns 0.
//
// A row from an earlier timeline is still valid. A promoted standby begins a new timeline, whose WAL is the same as the
// old one up to the fork. The row was replicated with the rest of the database, so its position is before the fork.
func (c *Counter) Resume(ctx context.Context, source replication.Source) (replication.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	v, found, err := Load(ctx, c.db, source.Slot)
	if err != nil {
		return 0, err
	}
	if !found || v.Source.SystemID != source.SystemID || v.Source.Timeline > source.Timeline {
		return 0, nil
	}
	if v.Source != source {
		if err := c.moveToTimeline(ctx, v, source); err != nil {
			return 0, err
		}
		v.Source = source
	}
	c.adopt(v)
	return v.LSN, nil
}

// Load reads the checkpoint of a slot from its row, so it also works in processes other than the relay. found is false
// if there is no row.
func Load(ctx context.Context, db machine.DB, slot string) (v Checkpoint, found bool, err error) {
	var counts string
	err = fetch.Rows(ctx, db, "checkpoint: load", `
SELECT system_identifier, timeline, lsn::text, counts::text, inexact, updated_at FROM weir.checkpoints WHERE slot = $1`, slot).
		One(&v.Source.SystemID, &v.Source.Timeline, &v.LSN, &counts, &v.Inexact, &v.WrittenAt)
	if errors.Is(err, pgx.ErrNoRows) {
		return v, false, nil
	}
	if err != nil {
		return v, false, err
	}
	v.Source.Slot = slot
	v.Confirmed = v.LSN
	v.Counts, err = parseCounts(slot, counts)
	return v, true, fetch.Wrap("checkpoint: load", err)
}

func parseCounts(slot, text string) (machine.Counts, error) {
	const recount = "run DELETE FROM weir.checkpoints WHERE slot = '%s'. That is safe: the relay then recounts the items " +
		"in each state, and resends nothing because of it"
	var nested map[string]map[machine.State]int64
	if err := json.Unmarshal([]byte(text), &nested); err != nil {
		return nil, fmt.Errorf("the saved counts of items are not {exporter: {state: items}} (%w): "+recount, err, slot)
	}
	counts := machine.Counts{}
	for exporter, states := range nested {
		for state, n := range states {
			if state.Index() < 0 {
				return nil, fmt.Errorf("the saved counts of items for lane %q have the state %q, which this version of weir "+
					"doesn't know: run the version that wrote them, or "+recount, exporter, state, slot)
			}
			counts.Add(exporter, state, n)
		}
	}
	return counts, nil
}

// moveToTimeline moves the row to the new timeline, so that no relay on the old timeline can write it any more.
func (c *Counter) moveToTimeline(ctx context.Context, v Checkpoint, source replication.Source) error {
	tag, err := c.db.Exec(ctx, `
UPDATE weir.checkpoints SET timeline = $4 WHERE slot = $1 AND system_identifier = $2 AND timeline = $3 AND lsn = $5::text::pg_lsn`,
		source.Slot, source.SystemID, v.Source.Timeline, source.Timeline, v.LSN.String())
	if err != nil {
		return fmt.Errorf("checkpoint: resume on timeline %d: %w", source.Timeline, err)
	}
	if tag.RowsAffected() == 0 {
		return errSuperseded
	}
	return nil
}

// Reset implements replication.PositionStore. It counts the table at the snapshot of a new slot.
func (c *Counter) Reset(ctx context.Context, source replication.Source, at replication.LSN, snapshot string) error {
	counts, err := c.count(ctx, snapshot, Count)
	if err != nil {
		return fmt.Errorf("checkpoint: count: %w", err)
	}
	text, err := json.Marshal(counts.Nested())
	if err != nil {
		return fmt.Errorf("checkpoint: count: %w", err)
	}
	_, err = c.db.Exec(ctx, `
INSERT INTO weir.checkpoints (slot, system_identifier, timeline, lsn, counts)
SELECT $1::text, $2::text, $3::int, $4::text::pg_lsn, $5::text::jsonb
  FROM `+synchronousSQL+`
    ON CONFLICT (slot) DO UPDATE
   SET system_identifier = excluded.system_identifier,
       timeline = excluded.timeline,
       lsn = excluded.lsn,
       counts = excluded.counts,
       inexact = excluded.inexact,
       updated_at = clock_timestamp()`, source.Slot, source.SystemID, source.Timeline, at.String(), string(text))
	if err != nil {
		return fmt.Errorf("checkpoint: reset: %w", err)
	}
	c.adopt(Checkpoint{Source: source, LSN: at, Counts: counts})
	return nil
}

// adopt replaces the counter's position and counts with those of a row that has been saved.
func (c *Counter) adopt(v Checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.source, c.at, c.confirmed, c.counts = v.Source, v.LSN, v.LSN, v.Counts
	c.inexact, c.dirty = 0, false
	if v.Inexact {
		c.inexact = v.LSN
	}
	c.written = cmp.Or(v.WrittenAt, time.Now())
	c.undo.discard(v.LSN)
	c.generation++
}

// ForgottenSlot is a slot that nobody reads, and that a relay probably created under another name than the one that is
// configured now. Its plugin is pgoutput, and it either has a checkpoint or has "weir" in its name.
type ForgottenSlot struct {
	Name          string     `json:"name"`
	RetainedBytes int64      `json:"retained_bytes"`
	InactiveSince *time.Time `json:"inactive_since,omitempty"` // Postgres 17 and newer
	// Known reports that the slot has a checkpoint; otherwise only its name suggests weir.
	Known bool `json:"known"`
}

// Fix returns the command that drops the slot.
func (s ForgottenSlot) Fix() string {
	return fmt.Sprintf("if no relay will use it again: weir slot drop --set replication.slot=%s", s.Name)
}

// Forgotten returns this database's forgotten slots, except the one named slot. Those that retain the most WAL come
// first.
func Forgotten(ctx context.Context, db interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}, slot string) ([]ForgottenSlot, error) {
	return fetch.Structs[ForgottenSlot](ctx, db, "find forgotten slots", `
SELECT s.slot_name::text, coalesce(pg_current_wal_lsn() - s.restart_lsn, 0)::bigint, (to_jsonb(s)->>'inactive_since')::timestamptz, c.slot IS NOT NULL
  FROM pg_replication_slots s
  LEFT JOIN weir.checkpoints c ON c.slot = s.slot_name::text
 WHERE s.slot_name <> $1::text::name
   AND s.plugin = 'pgoutput'
   AND s.database = current_database()
   AND NOT s.active
   AND NOT s.temporary
   AND s.restart_lsn IS NOT NULL
   AND (c.slot IS NOT NULL OR s.slot_name::text LIKE '%weir%')
 ORDER BY 2 DESC, 1`, slot)
}
