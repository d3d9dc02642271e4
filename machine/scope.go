package machine

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Scope describes which items of a lane an exporter can send. The zero Scope allows all items.
type Scope struct {
	Mode string `json:"mode,omitempty"` // live or test; "" is both
	// Accounts are the destination accounts that items may have; "" allows items without one. Nil allows any.
	Accounts []string `json:"accounts,omitzero"`
	// Mappings are the mapping versions that items with a feature may have. Nil allows any; an empty list allows no
	// feature.
	Mappings []string `json:"mappings,omitzero"`
	// Rules is a digest of all other settings that decide whether an item can be sent, or "". Only the exporter can
	// apply these settings, so an item counts as in scope until an exporter with the same Rules refuses it: see
	// RefusedBy. Equal ignores Rules.
	Rules string `json:"rules,omitempty"`
	// Mapping is stored with each item at its first claim, unless it is nil. Other relays don't see it, and Equal
	// ignores it.
	Mapping *Mapping `json:"-"`
}

// Home describes the history in which a store works. A history is one timeline of one copy of the database. Every
// failover, restore and copy starts a new history, which lacks whatever the old one did after that point. Package home
// finds out which history a database is in.
type Home struct {
	// History identifies the history, as HistorySQL returns it. "" matches any history, which is only for tools that
	// end with their connection.
	History string
	// Gaps are the periods in which another copy of the database may have been sending items, unknown to this copy. It
	// is the text of a tstzmultirange, or "" if there are none.
	Gaps string
	// Lost are those gaps in which producers may have enqueued usage that is missing here.
	Lost string
	// LostUntil is when the last period in Lost ended, or zero if there is none.
	LostUntil time.Time
	// Absent covers the recent times in which no relay worked in this database, whatever the cause.
	Absent Span
}

func (h Home) hasGaps() bool { return h.Gaps != "" && h.Gaps != "{}" }
func (h Home) hasLost() bool { return h.Lost != "" && h.Lost != "{}" }

// At returns a store that is bound to home. If the database is in any other history, the store claims nothing and
// settles nothing.
func (s *Store) At(home Home) *Store {
	at := *s
	at.home = home
	return &at
}

// Home returns the home to which At has bound the store.
func (s *Store) Home() Home { return s.home }

// HistorySQL selects the identity of a primary's current history: the server's system identifier, its timeline and the
// database's oid. It takes the timeline from the name of the current WAL file, since the control file still has the old
// timeline for minutes after a promotion.
const HistorySQL = `(SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database())`

// atHome returns an SQL condition that is true if the database's history equals the given parameter, such as $3, or if
// that parameter is "".
func atHome(parameter string) string {
	return expand("at_home", variant{}, map[string]string{"history": parameter})
}

// Equal reports whether both describe the same items.
func (s Scope) Equal(o Scope) bool {
	return s.Mode == o.Mode && slices.Equal(s.Accounts, o.Accounts) && slices.Equal(s.Mappings, o.Mappings)
}

// Overlaps reports whether an item can be in both scopes. Mappings don't matter, since an item without a feature fits
// any.
func (s Scope) Overlaps(o Scope) bool {
	mode := s.Mode == "" || o.Mode == "" || s.Mode == o.Mode
	account := s.Accounts == nil || o.Accounts == nil ||
		slices.ContainsFunc(s.Accounts, func(a string) bool { return slices.Contains(o.Accounts, a) })
	return mode && account
}

// CodeRefusedBy is the code in last_error of a pending item that some relays can't send, and have left to others.
const CodeRefusedBy = "left_to_others"

// RefusedBy returns the cause with which to release an item that a relay with scope s can't send, so that other relays
// can try. The cause lists s.Rules, which keeps relays with these rules from claiming the item while another relay
// could send it. ok is false if s.Rules was listed already: then no relay is left that could send it.
func (it *Item) RefusedBy(s Scope, code string) (c Cause, ok bool) {
	mark := "#" + s.Rules
	marks := slices.DeleteFunc(strings.Fields(it.Refusals), func(word string) bool { return !strings.HasPrefix(word, "#") })
	if slices.Contains(marks, mark) {
		return c, false
	}
	return Cause{CodeRefusedBy, "relays with the settings " + strings.Join(append(marks, mark), " ") + " can't send it: " + code}, true
}

// scopes returns the parameter :scopes, for the part not_for_others in sql/scope.sql.
func (c *Claimer) scopes() (parameter, error) {
	type scope struct {
		Ours bool `json:"ours"`
		Scope
	}
	scopes := []scope{{true, c.Scope}}
	for _, other := range c.Others {
		scopes = append(scopes, scope{false, other})
	}
	text, err := json.Marshal(scopes)
	return parameter{"scopes", string(text)}, err
}

// Unserved returns up to 100 exporters that have open items and aren't in served. Those with the most open items come
// first, counting at most 100 items each. Among equals, the one that has waited longest comes first.
//
// Producers choose the names, so there can be any number of them. Unserved considers only the first 10,000 names, and
// the names of the latest 1,000 items.
func (s *Store) Unserved(ctx context.Context, served []string) ([]string, error) {
	return fetch.Values[string](ctx, s.db, "find lanes without a relay", `
WITH RECURSIVE lanes (exporter, below) AS (
    -- Search only the ranges between the served names, since an old snapshot may keep many index entries of their
    -- settled items. '~' is the upper bound: every name sorts before it.
    SELECT name, lead(name, 1, '~') OVER (ORDER BY name)
      FROM (SELECT unnest($1::text[] || ''::text) COLLATE "C") served (name)
    UNION ALL
    SELECT d.exporter, l.below
      FROM lanes l
     CROSS JOIN LATERAL (
           SELECT d.exporter FROM weir.deliveries d
            WHERE d.open AND d.exporter > l.exporter AND d.exporter < l.below
            ORDER BY d.exporter
            LIMIT 1) d
)
SELECT l.exporter
  FROM ((SELECT exporter FROM lanes LIMIT 10001 + cardinality($1::text[]))
         UNION
        SELECT exporter FROM (SELECT exporter FROM weir.deliveries ORDER BY id DESC LIMIT 1000) latest) l
 CROSS JOIN LATERAL (
       SELECT count(*) AS items, min(id) AS oldest
         FROM (SELECT d.id FROM weir.deliveries d
                WHERE d.open AND d.exporter BETWEEN l.exporter AND l.exporter
                ORDER BY d.exporter, d.id
                LIMIT 100) d) waiting
 WHERE l.exporter <> ALL ($1::text[])
   AND waiting.items > 0
 ORDER BY waiting.items DESC, waiting.oldest
 LIMIT 100`, served)
}
