package home

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// A new history has a gap only if a claim may be missing. A claim commits before its call, and a standby has a prefix of
// the WAL. So if the new primary has the latest claim of each lane of each relay, it knows of all that was sent. Only the
// relays can tell: each looks for its own claims, and writes the result into its row of weir.relays.
//
// A relay that started after the standby was cut off has no row there. So one of the others must have seen the old history
// end. To a relay, a crash looks like a partition, behind which such a newcomer may have gone on.

// Witness is what a running relay remembers of the history in which it has last worked.
type Witness struct {
	StartedAt time.Time // identifies the relay, as in weir.relays
	History   string    // "" if it has worked in none
	// Attended is what Attend last returned to it. A relay attends whenever it meets another, so a standby that has this
	// time also lists all relays that the witness knows.
	Attended time.Time
	Claims   []machine.Item // the latest of each lane
	// SawItEnd reports that the server has shut down or become read-only while the relay read its WAL, or that no commit
	// there could finish without a standby.
	SawItEnd bool
}

// latestClaim returns when the witness has last claimed, or zero.
func (w Witness) latestClaim() (at time.Time) {
	for i := range w.Claims {
		if w.Claims[i].ClaimedAt.After(at) {
			at = w.Claims[i].ClaimedAt
		}
	}
	return at
}

// Loss says whether a new history lacks claims of the old one.
type Loss int

// The results of Testify.
const (
	MayLack   Loss = iota // a claim is missing, or nobody can tell
	Undecided             // no claim is missing so far, but some relay has yet to say so
	LacksNone             // every relay has found its claims, or has stopped in order
)

// commitTakes is how long after its time a claim may still commit.
const commitTakes = time.Minute

// upgradeTakes is how long relays may be stopped for pg_upgrade. After that, the old server may have been in use again.
const upgradeTakes = time.Hour

// listedSQL has the relays that were alive when one was last seen at home.
const listedSQL = `
SELECT r.* FROM weir.relays r, weir.home h
 WHERE r.seen_at > h.seen_at - $1::interval AND NOT r.lanes @? '$.*.takeover.done'`

const testifySQL = `
UPDATE weir.relays
   SET came_from = CASE WHEN $4 THEN $2::text END, complete_in = $3
 WHERE started_at = $1
   AND complete_in IS DISTINCT FROM $3
   AND ` + machine.HistorySQL + ` = $3`

const testimoniesSQL = `
SELECT count(*) FILTER (WHERE complete_in IS DISTINCT FROM $3 AND started_at <> $4),
       count(*) FILTER (WHERE complete_in = $3 AND came_from = $2)
  FROM (` + listedSQL + `) r`

// Testify looks for the witness's claims in the history that Look has found, and records it if none is missing. It returns
// what the relays have found so far. The witness must send nothing more that it claims in its own history.
func (l Looker) Testify(ctx context.Context, f Finding, w Witness) (Loss, error) {
	was, is := f.Record.History.String(), f.Server.History.String()
	if f.Kind != Failover && f.Kind != Upgrade {
		return MayLack, nil
	}
	missedAHistory := len(w.Claims) > 0 && w.History != was // others have claimed since, so tokens prove nothing
	if missedAHistory || f.Record.SeenAt.Before(w.Attended) {
		return MayLack, nil
	}
	for i := range w.Claims {
		it := &w.Claims[i]
		if it.ClaimedAt.Add(commitTakes).Before(f.Record.SeenAt) { // retention may have removed the item
			continue
		}
		if lacks, err := l.lacksClaim(ctx, it); lacks || err != nil {
			return MayLack, err
		}
	}
	if _, err := l.DB.Exec(ctx, testifySQL, w.StartedAt, w.History, is, w.SawItEnd); err != nil {
		return MayLack, fetch.Wrap("record that this relay's work has survived the switchover", err)
	}
	var silent, witnesses int
	err := fetch.Rows(ctx, l.DB, "check whether the other relays' work has survived the switchover", testimoniesSQL,
		PresentFor, was, is, w.StartedAt).One(&silent, &witnesses)
	switch {
	case err != nil:
		return MayLack, err
	case silent > 0:
		return Undecided, nil
	case witnesses > 0, f.Kind == Upgrade && f.Server.Now.Sub(f.Record.SeenAt) < min(upgradeTakes, l.Horizon):
		return LacksNone, nil
	}
	return MayLack, nil // a relay may have come and gone after the copy was made
}

// lacksClaim reports whether the database is without an item's claim. Tokens only rise.
func (l Looker) lacksClaim(ctx context.Context, it *machine.Item) (bool, error) {
	return fetch.Value[bool](ctx, l.DB, "check whether the database still has this relay's latest work", `
SELECT NOT EXISTS (
       SELECT FROM weir.outbox o, LATERAL (SELECT lease_token FROM weir.deliveries WHERE id = o.id OFFSET 0) d
        WHERE (o.id, o.inserted_at) = ($1, $2) AND d.lease_token >= $3)`, it.ID, it.InsertedAt, it.Token)
}

// reportLateSQL ends the gap a moment after the claim, even if the two servers' clocks differ.
//
// A gap's end is rounded down to a second. A later claim of that second doesn't show that relays have stayed with the former
// primary, so the gap then doesn't grow until now. Otherwise the first rows of the new primary would count as perhaps sent.
const reportLateSQL = `
UPDATE weir.home
   SET gaps = gaps + tstzmultirange(tstzrange(forked_after, greatest(
              $2::timestamptz + interval '1 millisecond',
              CASE WHEN ($2 < date_trunc('second', upper(gaps)) + interval '1 second') IS NOT TRUE THEN clock_timestamp() END))),
       written_at = now()
 WHERE history = $1
   AND NOT copied
   AND forked_after <= $2::timestamptz
   AND NOT gaps @> $2::timestamptz`

// ReportLate is for a witness that arrives after the adoption, and hasn't testified: it wasn't listed, or it stayed with
// the former primary. Its claims count as lost, so it records a gap, unless one covers them. It reports whether it has.
func (l Looker) ReportLate(ctx context.Context, f Finding, w Witness) (recorded bool, err error) {
	if len(w.Claims) == 0 {
		return false, nil
	}
	done, err := l.DB.Exec(ctx, reportLateSQL, f.Server.History.String(), w.latestClaim())
	return done.RowsAffected() == 1, fetch.Wrap("record that a failover has lost some of this relay's work", err)
}

// promotedSQL returns a time at which the server was promoted already: when the first of its latest rows was inserted
// after the last commit that it has replayed, in whole seconds like the time of usage. It also returns that commit's time.
const promotedSQL = `
SELECT (SELECT date_trunc('second', min(inserted_at))
          FROM (SELECT inserted_at FROM weir.outbox ORDER BY id DESC LIMIT 50000) latest
         WHERE inserted_at > pg_last_xact_replay_timestamp()),
       pg_last_xact_replay_timestamp()`

// lostUntil returns when the history that a promoted standby has left sent its last item, at the latest. It is zero
// if that may be now.
func (l Looker) lostUntil(ctx context.Context, f Finding, w Witness) (time.Time, error) {
	if f.Kind != Failover || f.Server.Reason != noTarget {
		return time.Time{}, nil
	}
	var promoted, replayed *time.Time
	rows := fetch.Rows(ctx, l.DB, "find when the standby became the primary", promotedSQL)
	if err := rows.One(&promoted, &replayed); err != nil || promoted == nil {
		return time.Time{}, err
	}
	// If no relay has come here for long, they may have stayed with the former primary.
	until := *promoted
	for _, active := range []time.Time{*replayed, w.latestClaim(), f.Record.SeenAt, f.Server.Now.Add(-pause(l.Horizon))} {
		if !active.Before(until) {
			until = active.Add(time.Millisecond)
		}
	}
	return until, nil
}
