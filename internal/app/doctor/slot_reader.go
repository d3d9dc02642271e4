package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/replication"
)

// reportWithin is how long a relay that has taken the slot may need to report that.
const reportWithin = 5 * time.Second

// readerSQL describes process $1, and says whether it has the lock or the temporary slot by which a relay leads.
const readerSQL = `
SELECT coalesce((SELECT format(' (role %s, application %s)', usename, application_name) FROM pg_stat_activity WHERE pid = $1), ''),
       EXISTS (SELECT FROM pg_locks WHERE pid = $1 AND locktype = 'advisory' AND granted)
       OR EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = $1 AND temporary)`

// slotReader checks that the process which has the slot serves a relay.
func (d *Doctor) slotReader(ctx context.Context, s replication.SlotInfo) {
	const check = "slot"
	name := d.Config.Replication.Slot
	var who string
	var ofRelay bool
	if d.failed(check, d.db.QueryRow(ctx, readerSQL, s.ActivePID).Scan(&who, &ofRelay)) {
		return
	}
	end := fmt.Sprintf("SELECT pg_terminate_backend(%d)", s.ActivePID)
	switch {
	case !ofRelay && d.stillHolds(ctx, s):
		d.add(check, Fail, "stop that program, so that a relay can take the slot. If the program doesn't reconnect by itself, "+
			"it is enough to run "+end+". Until then, relays poll the table",
			"no relay reads the WAL: process %d%s has the slot %s, and doesn't belong to a relay", s.ActivePID, who, name)
	case d.allStandBy(ctx) && wait.For(ctx, reportWithin) == nil && d.allStandBy(ctx) && d.stillHolds(ctx, s):
		d.add(check, Fail, "run "+end+". If the process doesn't end, restart the server. Until then, relays poll the table",
			"no relay reads the WAL: process %d%s has the slot %s, but every relay is waiting for that slot, "+
				"so the process probably hangs", s.ActivePID, who, name)
	default:
		d.ok(check, "process %d reads %s; the server keeps %s of WAL for it", s.ActivePID, name, units.Bytes(s.RetainedBytes))
	}
}

// stillHolds reports whether the slot has the same reader as before.
func (d *Doctor) stillHolds(ctx context.Context, before replication.SlotInfo) bool {
	now, err := replication.Inspect(ctx, d.db, d.Config.Replication.Slot)
	return err == nil && now.ActivePID == before.ActivePID
}

// allStandBy is false if the relays' reports can't be read: other checks say why.
func (d *Doctor) allStandBy(ctx context.Context) bool {
	fleet, err := monitor.ReadFleet(ctx, d.db)
	return err == nil && fleet.AllStandBy()
}

// absentStandbysSQL lists the names of synchronized_standby_slots for which no standby is connected. The setting exists
// from Postgres 17 on. A value with parentheses isn't a plain list.
const absentStandbysSQL = `
SELECT name[1] || CASE WHEN s.slot_name IS NULL THEN ' (there is no such slot)' ELSE '' END
  FROM current_setting('synchronized_standby_slots', true) setting
 CROSS JOIN regexp_matches(lower(setting), '\w+', 'g') name
  LEFT JOIN pg_replication_slots s ON s.slot_name = name[1] AND s.slot_type = 'physical'
 WHERE setting !~ '[(]' AND s.active IS NOT TRUE`

// absentStandbys names the standbys for which the server holds the stream back.
func (d *Doctor) absentStandbys(ctx context.Context, s replication.SlotInfo) {
	const check = "standby"
	if s.Exists && !s.Failover {
		return
	}
	absent, err := fetch.Values[string](ctx, d.db, "read synchronized_standby_slots", absentStandbysSQL)
	d.failed(check, err)
	for _, slot := range absent {
		d.add(check, Warn, "start that standby, or take its slot out of synchronized_standby_slots and reload the server",
			"the server holds back the WAL that relays read, since synchronized_standby_slots names %s, "+
				"to which no standby is connected. Meanwhile, relays find items by polling the table", slot)
	}
}
