package admin

import (
	"context"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/replication"
)

// Slot is the state of the slot on the server.
type Slot struct {
	Name          string     `json:"name"`
	Exists        bool       `json:"exists"`
	Active        bool       `json:"active"`
	ActivePID     int32      `json:"active_pid,omitempty"`
	WALStatus     string     `json:"wal_status,omitempty"`
	Confirmed     string     `json:"confirmed,omitempty"` // LSN
	Unconfirmed   int64      `json:"unconfirmed_bytes"`
	RetainedBytes int64      `json:"retained_bytes"`
	SafeBytes     *int64     `json:"safe_bytes,omitempty"`
	InactiveSince *time.Time `json:"inactive_since,omitempty"`
	Invalidation  string     `json:"invalidation,omitempty"`
	Lost          bool       `json:"lost"`
	Failover      bool       `json:"failover"`
	// Forgotten holds slots with other names that relays have created and nobody reads.
	Forgotten []checkpoint.ForgottenSlot `json:"forgotten_slots,omitempty"`
}

// Slot returns the state of the slot, and of those that relays have left behind.
func (db *Database) Slot(ctx context.Context) (*Slot, error) {
	s, err := db.slot(ctx)
	if err == nil {
		s.Forgotten, err = checkpoint.Forgotten(ctx, db, s.Name)
	}
	return s, err
}

func (db *Database) slot(ctx context.Context) (*Slot, error) {
	return db.slotNamed(ctx, db.Settings.Replication.Slot)
}

func (db *Database) slotNamed(ctx context.Context, name string) (*Slot, error) {
	i, err := replication.Inspect(ctx, db, name)
	s := &Slot{
		Name: name, Exists: i.Exists, Active: i.Active, ActivePID: i.ActivePID, WALStatus: i.WALStatus,
		Unconfirmed: i.Unconfirmed, RetainedBytes: i.RetainedBytes, SafeBytes: i.SafeBytes, InactiveSince: i.InactiveSince,
		Invalidation: i.Invalidation, Lost: i.Lost(), Failover: i.Failover,
	}
	if i.Confirmed > 0 {
		s.Confirmed = i.Confirmed.String()
	}
	return s, err
}

// CreateSlot creates the slot and counts the existing items. It returns the position from which the server keeps WAL.
func (db *Database) CreateSlot(ctx context.Context) (replication.LSN, error) {
	return replication.Create(ctx, lanes.Replication(db.Settings, db.Logger), checkpoint.NewCounter(db.Pool, db.Logger))
}

// DroppedSlot is a slot that was dropped, or would be.
type DroppedSlot struct {
	Dropped bool   `json:"dropped"`
	Slot    *Slot  `json:"slot"`
	Token   string `json:"token"`
}

// DropSlot shows the slot. With the preview's token, it drops the slot, unless something has read it since.
func (db *Database) DropSlot(ctx context.Context, token string) (*DroppedSlot, error) {
	s, err := db.slot(ctx)
	if err != nil {
		return nil, err
	}
	d := &DroppedSlot{Slot: s, Token: tokens.Of(db.here("slot drop"), s.Name, s.Exists, s.Confirmed)}
	if yes, err := tokens.Confirms(token, d.Token); !yes || !s.Exists {
		return d, err
	}
	d.Dropped = true
	return d, replication.Drop(ctx, lanes.Replication(db.Settings, db.Logger))
}
