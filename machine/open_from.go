package machine

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// From returns a store whose Oldest, OldItems and Unrecorded start at the given id in each lane. They then skip the
// index entries of settled items, which a long transaction's snapshot keeps. Pass a recent Survey.OpenFrom. Unlike a
// bookmark, these ids can hide an item that was requeued since, so use the results only for display.
func (s *Store) From(starts map[string]int64) *Store {
	other := *s
	other.starts = starts
	return &other
}

// openFromSQL selects the open items of all lanes. $1 is the result of startsJSON. '~' serves as the upper bound, since
// every lane's name sorts before it.
const openFromSQL = `
       SELECT d.*
         FROM (SELECT key COLLATE "C", value::bigint, lead(key, 1, '~') OVER (ORDER BY key COLLATE "C")
                 FROM json_each_text($1::text::json)) l (name, start, below)
        CROSS JOIN LATERAL (
              SELECT id, exporter, state, last_error, wait_reason
                FROM weir.deliveries
               WHERE open AND (exporter, id) >= (l.name, l.start) AND exporter < l.below
               ORDER BY exporter, id
              OFFSET 0) d`

func (s *Store) startsJSON() string {
	starts := map[string]int64{"": 0} // covers the lanes whose names sort before the first one in s.starts
	maps.Copy(starts, s.starts)
	text, _ := json.Marshal(starts) // encoding strings and numbers can't fail
	return string(text)
}

// OldItems counts the old items (see Age) of one lane that have the same code.
type OldItems struct {
	Lane, Code string
	Items      int64
	Example    string // the last_error of one of them
}

const oldItemsSQL = `
SELECT exporter, code, count(*), min(last_error)
  FROM (SELECT exporter, wait_reason AS code, last_error FROM (` + openFromSQL + `) o WHERE state = 'pending'
         UNION ALL
        SELECT exporter, split_part(last_error, ':', 1), last_error FROM weir.deliveries WHERE attention AND state = 'uncertain') d
 WHERE code IN ('` + CodeAwaitingSums + `', '` + CodeUnverified + `', '` + CodeAlreadyCounted + `')
 GROUP BY 1, 2
 ORDER BY 1, 2`

// OldItems counts the old items that wait for the provider's sums, or for an operator's decision.
func (s *Store) OldItems(ctx context.Context) ([]OldItems, error) {
	return fetch.Structs[OldItems](ctx, s.db, "count old items", oldItemsSQL, s.startsJSON())
}

const unrecordedSQL = `
SELECT 'item ' || id || ' waits: ' || last_error
  FROM (` + openFromSQL + `) o
 WHERE starts_with(last_error, 'combinations_unread')
 LIMIT 1`

// Unrecorded describes one item that waits because its dimensions couldn't be recorded in weir.combinations. The result
// is empty if there is no such item.
func (s *Store) Unrecorded(ctx context.Context) ([]string, error) {
	return fetch.Values[string](ctx, s.db, "find items that wait for weir.combinations", unrecordedSQL, s.startsJSON())
}
