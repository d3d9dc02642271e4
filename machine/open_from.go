package machine

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// From returns a store whose Oldest, OldItems and Unrecorded leave out the open items below an id for each lane, and so
// don't read what an old snapshot keeps there. The ids are a relay's recent Survey.OpenFrom. Unlike a bookmark, they hide
// an item that was requeued since: so use the results only for showing them.
func (s *Store) From(starts map[string]int64) *Store {
	other := *s
	other.starts = starts
	return &other
}

// openFromSQL selects the open items of all lanes. $1 is the result of startsJSON. All names sort before a tilde.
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
	starts := map[string]int64{"": 0} // for the lanes before the first name
	maps.Copy(starts, s.starts)
	text, _ := json.Marshal(starts) // names and numbers can't fail
	return string(text)
}

// OldItems are the old items of a lane that have the same code.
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

// OldItems counts the old items that wait for the provider's sums, or for a person.
func (s *Store) OldItems(ctx context.Context) ([]OldItems, error) {
	return fetch.Structs[OldItems](ctx, s.db, "count old items", oldItemsSQL, s.startsJSON())
}

const unrecordedSQL = `
SELECT 'item ' || id || ' waits: ' || last_error
  FROM (` + openFromSQL + `) o
 WHERE starts_with(last_error, 'combinations_unread')
 LIMIT 1`

// Unrecorded describes one of the items that wait since weir.combinations refuses their dimensions, if there are any.
func (s *Store) Unrecorded(ctx context.Context) ([]string, error) {
	return fetch.Values[string](ctx, s.db, "find items that wait for weir.combinations", unrecordedSQL, s.startsJSON())
}
