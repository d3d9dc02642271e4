package machine

import (
	"encoding/json"
	"maps"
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
              SELECT id, exporter, state, last_error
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
