package home

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/machine"
)

// Relay is a running relay as the others on its database see it, in weir.relays.
type Relay struct {
	Owner     string          `json:"owner"` // lease_owner
	Version   string          `json:"version"`
	StartedAt time.Time       `json:"started_at"`
	SeenAt    time.Time       `json:"seen_at"`
	Lanes     map[string]Lane `json:"lanes"`
	// Meters is what the relay's configuration says about the meters of raw usage, as package internal/billing/count writes it.
	Meters json.RawMessage `json:"meters,omitempty"`
	// Destinations are those that Glance or Present has read for this relay.
	Destinations Destinations `json:"-"`
	// Unnamed reports that the relay lacks the setting home: see Destinations.AwaitsName.
	Unnamed bool `json:"-"`
}

// Lane is what a relay sends for one exporter: the scope says which items those are.
type Lane struct {
	Type  string        `json:"type,omitempty"`
	Order machine.Order `json:"order,omitempty"`
	// Place is where the usage goes, by what decides it: url, account. Unknown facts are missing.
	Place map[string]string `json:"place,omitempty"`
	// Keys are fingerprints of credentials: the relay's own, or in a destination the latest that have sent there.
	Keys []string `json:"keys,omitempty"`
	// Aside is why the relay sends nothing in this lane: its usage goes elsewhere. "" if it sends.
	Aside string `json:"aside,omitempty"`
	// Waits is why the lane's items wait, and what to do, or "" if they don't.
	Waits string `json:"waits,omitempty"`
	// Elsewhere is how many items the provider had received before any relay of this database sent them.
	Elsewhere int64 `json:"sent_elsewhere,omitempty"`
	// ElsewhereItem is the id of the latest of them, and ElsewhereKind its subject_kind.
	ElsewhereItem int64  `json:"sent_elsewhere_item,omitempty"`
	ElsewhereKind string `json:"sent_elsewhere_kind,omitempty"`
	// Takeover is zero if the lane's items wait for the end of their leases when the relay dies.
	Takeover Takeover `json:"takeover,omitzero"`
	// Bid is nil unless the relays elect one of themselves to send the lane: see package standby.
	Bid *Bid `json:"turn,omitempty"`
	// Bills reports that the receiver bills the items, which its type doesn't tell.
	Bills bool `json:"bills,omitempty"`
	machine.Scope
}

// Bid is a relay's entry in the election of the one relay that sends a lane.
type Bid struct {
	// Term decides the election: the relay with the highest term sends.
	Term int64 `json:"term"`
	// Unable reports that the relay's calls or claims are failing, so another relay should take over if it can.
	Unable bool `json:"unable,omitempty"`
	// NoOverflow reports that items wait because the relay can't reach the provider's stream. Another relay may reach it.
	NoOverflow bool `json:"no_overflow,omitempty"`
	// Slot is the replication slot that the relay reads if it can, or "".
	Slot string `json:"slot,omitempty"`
}

// Takeover tells other relays how to take over a lane's items within seconds after its relay has died.
type Takeover struct {
	// Lock is the objid in pg_locks of an advisory lock that the relay's sessions hold.
	Lock int32 `json:"lock"`
	// DelaySeconds is how long the items still wait after the relay was found dead.
	DelaySeconds float64 `json:"delay_seconds,omitempty"`
	// Done reports that another relay has found this one dead, and has ended its leases.
	Done bool `json:"done,omitempty"`
}

const (
	// PresentEvery is how often a relay reports that it is alive.
	PresentEvery = 30 * time.Second
	// PresentFor is how long such a report is valid.
	PresentFor = 4 * PresentEvery
)

// joinSQL lets one relay at a time join or change. So if two start together, the second one finds the first. Unlike with
// an advisory lock, only roles that may write to this table can keep relays waiting. Without the setting, the
// schema takes the relay for one of an earlier release, and refuses it.
const joinSQL = `LOCK TABLE weir.relays IN SHARE UPDATE EXCLUSIVE MODE; SET LOCAL weir.schema = 156`

const presentSQL = `
WITH gone AS (
    DELETE FROM weir.relays WHERE seen_at < clock_timestamp() - interval '1 day'
)
INSERT INTO weir.relays AS r (owner, version, started_at, lanes, meters)
VALUES ($1, $2, $3, $4::text::jsonb, coalesce(nullif($5, '')::jsonb, '[]'))
    ON CONFLICT (owner) DO UPDATE
   SET version = excluded.version, started_at = excluded.started_at, seen_at = excluded.seen_at, lanes = excluded.lanes, meters = excluded.meters`

// awaitedSQL returns the names of the relays whose testimony a new history may need. A successor must not take their rows.
const awaitedSQL = `
SELECT ARRAY(SELECT owner FROM (` + listedSQL + `) r
              WHERE started_at <> $2 AND EXISTS (SELECT FROM weir.home WHERE history <> ` + machine.HistorySQL + `))`

// Present records that me is alive, and returns me and the other relays that are. In lanes whose usage another relay
// sends elsewhere, me stands aside: the returned Aside says why. tx is a transaction; me may send once it is committed.
//
// Owners need not be unique: if another process has the name, me gets a number appended.
func Present(ctx context.Context, tx machine.DB, me Relay) (Relay, []Relay, error) {
	if _, err := tx.Exec(ctx, joinSQL); err != nil {
		return me, nil, fmt.Errorf("register this relay in weir.relays: %w", err)
	}
	others, err := Others(ctx, tx, me)
	if err != nil {
		return me, nil, err
	}
	if me.Destinations, err = ReadDestinations(ctx, tx); err != nil {
		return me, nil, err
	}
	taken, err := fetch.Value[[]string](ctx, tx, "register this relay in weir.relays", awaitedSQL, PresentFor, me.StartedAt)
	if err != nil {
		return me, nil, err
	}
	for _, other := range others {
		taken = append(taken, other.Owner)
	}
	name := me.Owner
	for n := 2; slices.Contains(taken, name); n++ {
		name = fmt.Sprintf("%s (%d)", me.Owner, n)
	}
	me.Owner = name
	me.Lanes = me.Yield(others)
	lanes, err := json.Marshal(me.Lanes)
	if err != nil {
		return me, nil, fmt.Errorf("register this relay in weir.relays: %w", err)
	}
	if _, err := tx.Exec(ctx, presentSQL, me.Owner, me.Version, me.StartedAt, string(lanes), string(me.Meters)); err != nil {
		return me, nil, fmt.Errorf("register this relay in weir.relays: %w", err)
	}
	return me, others, nil
}

// renewSQL needs no lock: it changes nothing that other relays go by, and those who join see the row with or without it.
// That holds only while the row is far from expiring.
const renewSQL = `
UPDATE weir.relays
   SET seen_at = clock_timestamp()
 WHERE owner = $1
   AND started_at = $2
   AND lanes = $3::text::jsonb
   AND seen_at > clock_timestamp() - $4::interval`

// Renew records that me is still alive, at less cost than Present. me is what Glance has just returned. If its lanes have
// changed, or its last report is missing or late, Renew returns false, and the relay has to call Present.
func Renew(ctx context.Context, db machine.DB, me Relay) (renewed bool, err error) {
	lanes, err := json.Marshal(me.Lanes)
	if err != nil {
		return false, fmt.Errorf("register this relay in weir.relays: %w", err)
	}
	const late = PresentEvery + PresentEvery/2
	done, err := db.Exec(ctx, renewSQL, me.Owner, me.StartedAt, string(lanes), late)
	return done.RowsAffected() == 1, fetch.Wrap("register this relay in weir.relays", err)
}

// Glance returns what Present would, and records nothing.
func Glance(ctx context.Context, db machine.DB, me Relay) (Relay, []Relay, error) {
	others, err := Others(ctx, db, me)
	if err == nil {
		me.Destinations, err = ReadDestinations(ctx, db)
	}
	me.Lanes = me.Yield(others)
	return me, others, err
}

// Others returns the relays that are alive, except me. The start time identifies a process.
func Others(ctx context.Context, db machine.DB, me Relay) ([]Relay, error) {
	all, err := Relays(ctx, db)
	return slices.DeleteFunc(all, func(r Relay) bool { return r.StartedAt.Equal(me.StartedAt.Truncate(time.Microsecond)) }), err
}

// Leave records that the relay has ended. claimedIn is the history of its latest claims, or "". In another one, its row
// stays, since those claims may be missing there.
func Leave(ctx context.Context, db machine.DB, me Relay, claimedIn string) error {
	_, err := db.Exec(ctx, `DELETE FROM weir.relays WHERE owner = $1 AND started_at = $2 AND $3 IN ('', `+machine.HistorySQL+`)`,
		me.Owner, me.StartedAt, claimedIn)
	return fetch.Wrap("remove this relay from weir.relays", err)
}

// Relays returns the relays that are alive: they have reported lately, and no other relay has found them dead since.
func Relays(ctx context.Context, db machine.DB) ([]Relay, error) {
	rows := fetch.Rows(ctx, db, "list the running relays", `
SELECT owner, version, started_at, seen_at, lanes, meters::text
  FROM weir.relays
 WHERE seen_at > clock_timestamp() - $1 * interval '1 second'
   AND NOT lanes @? '$.*.takeover.done'
 ORDER BY owner`, PresentFor.Seconds())
	return fetch.Fields(rows, func(r *Relay) []any {
		return []any{&r.Owner, &r.Version, &r.StartedAt, &r.SeenAt, &r.Lanes, (*[]byte)(&r.Meters)}
	})
}

// Yield returns the relay's lanes, and sets Aside in those that it leaves to another relay: both could send the same
// usage, but to different places, and whoever sent first continues. A relay that stands aside itself blocks nobody.
// A relay also stands aside if the lane has sent live items to another place than its own, or awaits a home.
func (r Relay) Yield(others []Relay) map[string]Lane {
	lanes := maps.Clone(r.Lanes)
	for name, ours := range lanes {
		ours.Aside = r.Destinations.Forbids(name, ours)
		if r.Unnamed && r.Destinations.AwaitsName(name, ours) {
			ours.Aside = NeedsName
		}
		for _, other := range others {
			theirs, both := other.Lanes[name]
			if ours.Aside != "" || !both || theirs.Aside != "" || !ours.Overlaps(theirs.Scope) {
				continue
			}
			if differs := ours.Differs(theirs); differs != "" {
				ours.Aside = fmt.Sprintf("relay %s sends this lane's items to another destination, so %s sends none of them: %s",
					other.Owner, r.Owner, differs)
				break
			}
		}
		lanes[name] = ours
	}
	return lanes
}

// Differs returns how the places differ where two lanes send their usage, or "" if they don't, as far as both are
// known.
func (l Lane) Differs(o Lane) string {
	ours, theirs := l.places(), o.places()
	var out []string
	for what, here := range sorted.Map(ours) {
		if there, both := theirs[what]; both && there != here {
			out = append(out, fmt.Sprintf("that destination's %s is %s, but this relay is configured with %s", what, there, here))
		}
	}
	return strings.Join(out, "; ")
}

// places returns all facts that decide where a lane's usage goes.
func (l Lane) places() map[string]string {
	all := map[string]string{}
	maps.Copy(all, l.Place)
	if l.Type != "" {
		all["type"] = l.Type
	}
	return all
}
