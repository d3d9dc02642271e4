package bulk

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/usage"
)

// dimensionSets reads the dimensions of events. Most files have few different sets, so events share their maps, and
// nobody may change those.
type dimensionSets struct {
	columns [][2]string                  // the names and values of an event's columns such as dimensions.model
	key     []byte                       // the memory of the last key of columns
	known   map[string]map[string]string // by their JSON, or by the quoted texts of their columns
}

// ofColumns returns the dimensions of the columns, or nil, and forgets the columns.
func (d *dimensionSets) ofColumns() map[string]string {
	columns := d.columns
	if len(columns) == 0 {
		return nil
	}
	d.columns, d.key = d.columns[:0], append(d.key[:0], 0) // no JSON begins so
	for _, c := range columns {
		d.key = strict.AppendQuoted(strict.AppendQuoted(d.key, c[0]), c[1])
	}
	set := d.known[string(d.key)]
	if set == nil {
		set = make(map[string]string, len(columns))
		for _, c := range columns {
			set[strings.Clone(c[0])] = strings.Clone(c[1]) // a part of a line would keep all of it in memory
		}
		d.keep(d.key, set)
	}
	return set
}

// ofObject reads a cell that holds a JSON object, by the rules of package usage.
func (d *dimensionSets) ofObject(c cell, s *spelling) (map[string]string, error) {
	text, err := s.object(c)
	if set := d.known[string(text)]; text == nil || set != nil {
		return set, err
	}
	var e usage.Event
	// Most objects have only strings. A null would be read as "".
	if strict.Unmarshal(text, &e.Dimensions) != nil || bytes.Contains(text, []byte("null")) {
		if err := e.UnmarshalJSON(fmt.Appendf(nil, `{"dimensions":%s}`, text)); err != nil {
			return nil, err
		}
	}
	d.keep(text, e.Dimensions)
	return e.Dimensions, nil
}

func (d *dimensionSets) keep(key []byte, set map[string]string) {
	const maxSets, maxKey = 1000, 1000
	if d.known == nil {
		d.known = map[string]map[string]string{}
	}
	if len(d.known) < maxSets && len(key) <= maxKey {
		d.known[string(key)] = set
	}
}
