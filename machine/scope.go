package machine

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Scope describes the items of a lane that an exporter can send. The zero Scope is all.
type Scope struct {
	Mode string `json:"mode,omitempty"` // live or test; "" is both
	// Accounts are the destination accounts that items may have; "" allows items without one. Nil allows any.
	Accounts []string `json:"accounts,omitzero"`
	// Mappings are the mapping versions that items with a feature may have. Nil allows any; an empty list allows no
	// feature.
	Mappings []string `json:"mappings,omitzero"`
	// Rules is a digest of everything else that decides whether an item can be sent, or "". Only the exporter knows what
	// these rules allow, so an item is in the scope until it is refused by them: see RefusedBy. Equal ignores it.
	Rules string `json:"rules,omitempty"`
	// Mapping is what claims note for the items, or nil. Other relays don't see it, and Equal ignores it.
	Mapping *Mapping `json:"-"`
}

// Home is the history of the database in which a store works. Every failover, restore and copy begins a new history,
// which doesn't have what the old one did afterwards. Package home finds out which history this is.
type Home struct {
	// History identifies it, as HistorySQL returns it. "" is any, for tools that don't outlive their connection.
	History string
	// Gaps are the times in which other histories may have continued without this one, as the text of a tstzmultirange.
	// "" is none.
	Gaps string
	// Lost are those gaps in which producers may have enqueued usage that is missing here.
	Lost string
	// LostUntil is when the last of those ended, or zero if there is none.
	LostUntil time.Time
	// Absent covers the recent times in which no relay worked in this database, whatever the cause.
	Absent Span
}

func (h Home) hasGaps() bool { return h.Gaps != "" && h.Gaps != "{}" }
func (h Home) hasLost() bool { return h.Lost != "" && h.Lost != "{}" }

// At returns a store that only works in home: in any other history its claims find nothing, and its settles change
// nothing.
func (s *Store) At(home Home) *Store {
	at := *s
	at.home = home
	return &at
}

// Home returns the home to which At has bound the store.
func (s *Store) Home() Home { return s.home }

// HistorySQL returns the history in which a connection to a primary works: the server's system identifier, its timeline
// and the database's oid. It takes the timeline from the name of the current WAL file, since the control file still has
// the old one for minutes after a promotion.
const HistorySQL = `(SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database())`

// atHome returns the condition that the statement runs in the history that parameter names, or in any if that is "".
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

// RefusedBy returns the cause with which a relay that can't send the item leaves it to others. It takes the item out of
// the relay's scope. ok is false if it was out already: then no relay is left that could send it.
func (it *Item) RefusedBy(s Scope, code string) (c Cause, ok bool) {
	mark := "#" + s.Rules
	marks := slices.DeleteFunc(strings.Fields(it.Refusals), func(word string) bool { return !strings.HasPrefix(word, "#") })
	if slices.Contains(marks, mark) {
		return c, false
	}
	return Cause{CodeRefusedBy, "relays with the rules " + strings.Join(append(marks, mark), " ") + " can't send it: " + code}, true
}

// scopes returns the parameter of the part not_for_others.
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

// Unserved returns up to 100 exporters that have open items and aren't in served. Those with the most items come first
// (it counts up to 100), then those that have waited longest.
//
// Producers choose the names. If there are more than 10,000, Unserved reads the first of them, and those of the latest
// items.
func (s *Store) Unserved(ctx context.Context, served []string) ([]string, error) {
	return fetch.Values[string](ctx, s.db, "find lanes without a relay", `
WITH RECURSIVE lanes (exporter, below) AS (
    -- It searches between the served names, since an old snapshot keeps the entries of their settled items. All names
    -- sort before a tilde.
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
