package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// Only one process at a time, the leader, may read the slot. This file elects the leader with a lock. Here, a standby
// is a process that waits to become the leader, not a Postgres standby.

// standbyPause is the time between two attempts of a standby to become the leader.
const standbyPause = time.Second

// acquire waits until nobody else has the slot. It returns a connection that holds the lock, and the slot's state at
// that time.
//
// A standby waits on an ordinary connection. A server allows only a few replication connections (max_wal_senders), and
// waiting processes must not use them up.
func (s *Stream) acquire(ctx context.Context) (*connection, SlotInfo, error) {
	var standby *pgx.Conn
	defer func() { hangUp(standby) }()
	for {
		if standby == nil {
			var err error
			if standby, err = connect.DirectAsLogin(ctx, s.config.URL, nil, nil); err != nil {
				return nil, SlotInfo{}, s.config.unreachable(err)
			}
			s.connected = true
		}
		reason, unread, err := s.whyTaken(ctx, standby)
		if err != nil {
			return nil, SlotInfo{}, err
		}
		if reason == "" {
			c, slot, err := s.tryToLead(ctx)
			if c != nil || err != nil {
				return c, slot, err
			}
			reason = "another process began to read the WAL first"
		}
		if s.Status().Mode != Standby {
			s.log.Info("replication: standing by", "reason", reason)
		}
		s.state.enterWithLag(Standby, reason, unread)
		if unread { // the slot is in use already, so SawSlot can't show that a relay has taken it
			err = wait.For(ctx, machine.Jitter(standbyPause))
		} else {
			err = s.standBy(ctx)
		}
		if err != nil {
			return nil, SlotInfo{}, err
		}
	}
}

// standbyLongest is how long a standby relies on SawSlot before it checks the slot on its own connection again.
const standbyLongest = time.Minute

// SawSlot tells the stream whether some process is reading its slot now. As long as this is called every second with
// true, a standby needn't query the server itself. It tries to take over as soon as a call says that the slot is free.
// SawSlot is safe for concurrent use.
func (s *Stream) SawSlot(inUse bool) {
	select {
	case s.slotInUse <- inUse:
	default:
	}
}

// standBy waits until it is time for the next attempt to become the leader.
func (s *Stream) standBy(ctx context.Context) error {
	pause := time.NewTimer(machine.Jitter(standbyPause))
	defer pause.Stop()
	wasInUse := false
	for began := time.Now(); time.Since(began) < standbyLongest; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pause.C:
			return nil
		case inUse := <-s.slotInUse:
			if inUse {
				wasInUse = true
				pause.Reset(standbyPause + standbyPause/4)
			} else if wasInUse {
				return nil
			}
		}
	}
	return nil
}

// whyTaken returns why the slot isn't available now, or "" if it looks free. unread reports that the slot is taken, but
// no relay receives its changes.
//
// THE ORDER: read the slot's state, then the lock's holder. A relay takes the lock before the slot, so in this order a
// process that has the slot without the lock can't be a relay.
func (s *Stream) whyTaken(ctx context.Context, standby *pgx.Conn) (reason string, unread bool, err error) {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	slot, err := Inspect(ctx, standby, s.config.Slot)
	if err != nil {
		return "", false, err
	}
	h, err := holderOf(ctx, standby, s.config.Slot)
	if err != nil {
		return "", false, err
	}
	s.state.sawSlot(slot)
	if err := checkOwnership(s.config.Slot, slot, standby.Config().Database); err != nil {
		return "", false, err // it isn't weir's slot, so waiting for it would never end
	}
	if s.walsender != h.PID && s.walsender != slot.ActivePID {
		s.walsender = 0
	}
	switch {
	case s.walsender != 0:
		return fmt.Sprintf("the server's process %d still has the slot, for an earlier connection of this relay", s.walsender), true, nil
	case h.Relay:
		s.recreateFor = "" // replacing the slot is now up to the leader
		return fmt.Sprintf("another process reads the WAL: %v", h), false, nil
	case !slot.Active:
		return "", false, nil
	}
	lock, err := Inspect(ctx, standby, lockSlot(s.config.Slot))
	if err != nil {
		return "", false, err
	}
	if lock.ActivePID == slot.ActivePID {
		return fmt.Sprintf("the slot is in use by pid %d", slot.ActivePID), false, nil
	}
	return fmt.Sprintf("the slot is in use by pid %d, which isn't a relay", slot.ActivePID), true, nil
}

// lockSlot returns the name of the temporary slot that serves as the lock if the advisory lock can't: see
// connection.lock.
func lockSlot(slot string) string { return fmt.Sprintf("%.58s_lock", slot) }

// tryToLead opens a replication connection and takes the lock. It returns a nil connection if another process was
// faster.
func (s *Stream) tryToLead(ctx context.Context) (*connection, SlotInfo, error) {
	c, err := open(ctx, s.config)
	if err != nil {
		return nil, SlotInfo{}, err
	}
	if err = c.checkServer(ctx); err == nil {
		var mine bool
		if mine, err = c.lock(ctx); mine {
			var slot SlotInfo
			if slot, err = Inspect(ctx, c.pg, c.config.Slot); err == nil && !slot.Active {
				s.walsender = c.pid
				return c, slot, nil
			}
		}
	}
	c.close()
	return nil, SlotInfo{}, err
}

// lock takes the lock that a process must hold to check, create, drop or read the slot. It returns false if another
// process has the lock. The slot alone can't serve as the lock, since a new slot isn't active while the table is being
// counted. A standby polls for the lock instead of waiting for it, since a waiting statement holds back vacuum.
//
// Any role can take an advisory lock. If a role that can't be a relay holds it, relays use a temporary slot as their
// lock instead: only a role with REPLICATION can create one, and it is dropped when its connection ends.
func (c *connection) lock(ctx context.Context) (bool, error) {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	var mine bool
	if err := c.pg.QueryRow(ctx, `SELECT pg_try_advisory_lock(hashtextextended('weir slot ' || $1, 0))`, c.config.Slot).Scan(&mine); err != nil {
		return false, fmt.Errorf("lock the slot: %w", err)
	}
	if mine {
		return true, nil
	}
	h, err := holderOf(ctx, c.pg, c.config.Slot)
	if err != nil || h.Relay || h.PID == 0 {
		return false, err
	}
	c.config.Logger.Error("replication: a session that isn't a relay holds the slot's lock",
		"pid", h.PID, "role", h.Role, "application", h.Application,
		"hint", fmt.Sprintf("weir goes on without the lock; ask the session's owner why it takes it, and end it: SELECT pg_terminate_backend(%d)", h.PID))
	_, err = c.pg.PgConn().Exec(ctx, "CREATE_REPLICATION_SLOT "+lockSlot(c.config.Slot)+" TEMPORARY PHYSICAL").ReadAll()
	if pgerr.State(err) == duplicateObject {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("lock the slot with a temporary one: %w", err)
	}
	return true, nil
}

// holder is the session that holds a slot's lock.
type holder struct {
	PID         int32 // 0: nobody
	Role        string
	Application string
	Relay       bool // its role can run a relay's stream or settle items
}

func (h holder) String() string {
	return fmt.Sprintf("pid %d, role %s, %s", h.PID, h.Role, h.Application)
}

// holderSQL reads only catalogs that every role may read. Managed servers have a role such as rds_replication instead
// of the attribute REPLICATION, so its members count as relays. A holder that is missing from pg_stat_activity has only
// just connected or disconnected, and counts as a relay until the next try.
const holderSQL = `
SELECT l.pid, coalesce(r.rolname, '')::text, coalesce(a.application_name, ''),
       coalesce(a.pid IS NULL OR r.rolsuper OR r.rolreplication OR r.rolname = current_user
                OR EXISTS (SELECT FROM pg_roles p WHERE p.rolname LIKE '%replication%' AND pg_has_role(r.oid, p.oid, 'MEMBER'))
                OR EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                            WHERE n.nspname = 'weir' AND c.relname = 'deliveries' AND has_table_privilege(r.oid, c.oid, 'UPDATE')), false)
  FROM hashtextextended('weir slot ' || $1, 0) key
  JOIN pg_locks l ON l.locktype = 'advisory' AND l.granted AND l.objsubid = 1
                 AND l.classid::bigint = (key >> 32 & 4294967295) AND l.objid::bigint = (key & 4294967295)
                 AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
  LEFT JOIN pg_stat_activity a ON a.pid = l.pid
  LEFT JOIN pg_roles r ON r.oid = a.usesysid
 LIMIT 1`

func holderOf(ctx context.Context, db DB, slot string) (h holder, err error) {
	err = db.QueryRow(ctx, holderSQL, slot).Scan(&h.PID, &h.Role, &h.Application, &h.Relay)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return h, fmt.Errorf("find the holder of the slot's lock: %w", err)
	}
	return h, nil
}
