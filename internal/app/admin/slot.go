package admin

import (
	"context"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery/inspect"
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
	// Foreign names the other database that has a slot of this name. Only Flow sets it, and then nothing but Name.
	Foreign string `json:"belongs_to,omitempty"`
	// Forgotten holds slots with other names that relays have created and nobody reads.
	Forgotten []checkpoint.ForgottenSlot `json:"forgotten_slots,omitempty"`

	database string
}

// Slot returns the state of the slot, and of those that relays have left behind.
func (db *Database) Slot(ctx context.Context) (*Slot, error) {
	s, err := db.SlotNamed(ctx, db.Settings.Replication.Slot)
	if err == nil {
		s.Forgotten, err = checkpoint.Forgotten(ctx, db, s.Name)
	}
	return s, err
}

// ownSlot is SlotNamed for this database: a server's databases have the names of slots in common.
func (db *Database) ownSlot(ctx context.Context, name string) (*Slot, error) {
	s, err := db.SlotNamed(ctx, name)
	if err != nil || s.database == "" {
		return s, err
	}
	if own, err := inspect.ReadGlance(ctx, db); err != nil || own.Database == s.database {
		return s, nil //nolint:nilerr // in doubt, the slot is shown
	}
	return &Slot{Name: name, Foreign: s.database}, nil
}

// SlotNamed returns the state of a slot. It needs none of weir's tables.
func (db *Database) SlotNamed(ctx context.Context, name string) (*Slot, error) {
	i, err := replication.Inspect(ctx, db, name)
	s := &Slot{
		Name: name, Exists: i.Exists, Active: i.Active, ActivePID: i.ActivePID, WALStatus: i.WALStatus,
		Unconfirmed: i.Unconfirmed, RetainedBytes: i.RetainedBytes, SafeBytes: i.SafeBytes, InactiveSince: i.InactiveSince,
		Invalidation: i.Invalidation, Lost: i.Lost(), Failover: i.Failover, database: i.Database,
	}
	if i.Confirmed > 0 {
		s.Confirmed = i.Confirmed.String()
	}
	return s, err
}
