package home

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Judge returns why the server isn't the one in the row of weir.home: a failover or a restore, for example. name is
// the setting home, or "". horizon is how long the provider surely remembers what it received.
func Judge(r Record, s Server, name string, horizon time.Duration) Kind {
	kind := judgeHistory(r, s, name, horizon)
	if kind.Goes() && r.leftElsewhere(s, horizon) {
		return Elsewhere
	}
	return kind
}

// judgeHistory is Judge by what the database and its server know, whatever their address.
func judgeHistory(r Record, s Server, name string, horizon time.Duration) Kind {
	was, is := r.History, s.History
	absent := !r.SeenAt.IsZero() && s.Now.Sub(r.SeenAt) > horizon
	switch {
	case was == History{}:
		return Unrecorded
	case (was != is || r.Copied) && r.SeenAt.IsZero():
		return Unattended
	case name != "" && r.Name != "" && name != r.Name:
		return Renamed
	case was.System == is.System && was.Database != is.Database:
		return Template
	case r.Copied:
		return Dump
	case was.System != is.System && was.Database == is.Database && is.Timeline == "00000001":
		return Upgrade
	case was.System != is.System:
		return Dump
	case was.Timeline != is.Timeline && s.Reason == noTarget:
		return Failover
	case was.Timeline != is.Timeline && (s.Reason != "" || absent):
		return Restore
	case was.Timeline != is.Timeline:
		// The reason is unknown, but the provider still remembers everything that a lost history can have sent.
		return Failover
	case r.SeenAt.IsZero() && s.Foreign:
		return Dump
	case r.SeenAt.Before(s.Attended) || s.LostClaim || r.unattended(s, horizon) && !s.Served:
		return Rewound
	}
	return Same
}

// Kind is the cause of a difference between the row and the server.
type Kind string

// The kinds, the harmless ones first.
const (
	Same       Kind = "home"       // no difference
	Unrecorded Kind = "unrecorded" // no row: only the schema was copied, or tables one by one
	Unattended Kind = "unattended" // a copy of a database in which no relay had worked: a template
	Failover   Kind = "failover"   // a standby was promoted
	Upgrade    Kind = "upgrade"    // pg_upgrade: another system identifier, the same database
	Rewound    Kind = "rewound"    // the server may be an old copy of itself: a backup or volume, without recovery
	Restore    Kind = "restore"    // recovery to a chosen point
	Template   Kind = "template"   // another database of the same server: CREATE DATABASE … TEMPLATE, or a dump
	Dump       Kind = "dump"       // a dump, a subscription, pg_createsubscriber
	Renamed    Kind = "renamed"    // the setting home differs from the row's
	Elsewhere  Kind = "elsewhere"  // an old snapshot, or the original after a move: the address is new
)

// Goes reports whether relays continue by themselves. Otherwise the original may be alive beside the copy, and a person
// decides.
func (k Kind) Goes() bool {
	return !slices.Contains([]Kind{Restore, Template, Dump, Renamed, Elsewhere}, k)
}

// explanations finish the sentence "this database …".
var explanations = map[Kind]string{
	Same:       "is the one that weir knows",
	Unattended: "is a copy of a database that no relay had used",
	Failover:   "is a standby that was promoted",
	Upgrade:    "moved to another server with pg_upgrade",
	Rewound: "may be an old backup or snapshot (its server started after no relay had used it for a while, " +
		"or it lacks a relay's latest writes)",
	Restore:    "was restored to an earlier point in time",
	Template:   "is a copy of another database on the same server",
	Dump:       "is a copy that was made by a dump or by logical replication",
	Unrecorded: "has no row in weir.home that identifies it",
	Renamed:    "belongs to another environment (the name stored in it differs from the setting home)",
	Elsewhere: "may be an old snapshot (it was started at an address that its relays never used, " +
		"and no relay has used it for a while)",
}

func (k Kind) String() string { return explanations[k] }

// History identifies one history of one database.
type History struct {
	System   string // the server's system identifier
	Timeline string // eight hexadecimal digits
	Database string // the database's oid
}

// parseHistory parses the value of machine.HistorySQL.
func parseHistory(text string) (History, error) {
	parts := strings.Split(text, "/")
	if len(parts) != 3 {
		return History{}, fmt.Errorf("home: need system/timeline/database, got %q", text)
	}
	return History{parts[0], parts[1], parts[2]}, nil
}

func (h History) String() string { return h.System + "/" + h.Timeline + "/" + h.Database }

// Record is the row of weir.home.
type Record struct {
	History History
	Copied  bool // the row came by a dump or a subscription; pg_upgrade keeps the one that relays wrote
	Name    string
	Since   time.Time // when the history became home
	SeenAt  time.Time // when a relay last worked, roughly; zero if none ever did
	Gaps    string    // when other histories may have gone on without this one, as in machine.Home
	Lost    string    // as in machine.Home
	// LostUntil is as in machine.Home.
	LostUntil time.Time
	// Absent is as in machine.Home. It includes the time since SeenAt, if that is long.
	Absent machine.Span
	// Addresses are those by which recent relays were configured to reach the database, each as host:port.
	Addresses []string
}

// Server is the server that a relay is connected to.
type Server struct {
	History History
	Now     time.Time
	Started time.Time // when the server was started
	// Addresses are those in the URL that leads to it; none if they aren't known.
	Addresses []string
	// Reason is why its timeline began, from the server's history file; "" if nobody could ask.
	Reason string
	// Attended is the SeenAt that this process last wrote: an older one in the row means that the row was rolled back.
	Attended time.Time
	// LostClaim reports that it lacks a claim that this process has made before the server was started.
	LostClaim bool
	// Served reports that producers went on inserting, without a relay, until the server was started. An old copy has a
	// gap there.
	Served bool
	// Synchronous reports that a commit finishes only once a standby has it.
	Synchronous bool
	// Foreign reports rows that are older than the table: they were copied into it.
	Foreign bool
}

// noTarget is the reason that a promotion writes into the history file. A restore to a chosen point writes that point.
const noTarget = "no recovery target specified"

// pause is how long servers and relays may be down together before the server may be an old copy of itself: longer than
// a restart takes, and short enough that little can be lost.
func pause(horizon time.Duration) time.Duration { return min(15*time.Minute, horizon) }

// left returns when a relay last worked, or when the row was made. A copy from before the first relay counts like any
// other.
func (r Record) left() time.Time {
	if r.SeenAt.IsZero() {
		return r.Since
	}
	return r.SeenAt
}

// unattended reports whether the server was started after no relay had worked in it for a while.
func (r Record) unattended(s Server, horizon time.Duration) bool {
	return !r.left().IsZero() && s.Now.Sub(r.left()) > pause(horizon) && s.Started.After(r.left())
}

// leftElsewhere reports whether the relays were last seen a while ago, at other addresses and on another run of a server.
// A server that has kept running since they left is the same by any address, such as a pooler's.
func (r Record) leftElsewhere(s Server, horizon time.Duration) bool {
	if r.SeenAt.IsZero() || len(r.Addresses) == 0 || len(s.Addresses) == 0 || slices.ContainsFunc(s.Addresses, r.knows) {
		return false
	}
	keptRunning := r.History == s.History && !s.Started.After(r.SeenAt)
	return !keptRunning && s.Now.Sub(r.SeenAt) > pause(horizon)
}

func (r Record) knows(address string) bool { return slices.Contains(r.Addresses, address) }
