package ingest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/strict"
)

// Route says which events feed a meter. A meter without one takes all events whose type is its name.
type Route struct {
	Meter string
	// Type is a type of events that the meter takes besides its name, or "".
	Type string
	// Filter has conditions on fields of data, as in status=ok or model!=free. All must hold, but of those with = only one
	// for each field. A field that is missing or null is empty.
	Filter []string
}

// maxSource is the length of the longest source that weir.usage_events takes.
const maxSource = 255

// sourceFor returns the source under which a meter records the events of another type than its name. It depends on no
// other meter, so an event that comes again after a change of the settings counts once for each. It must never change.
func sourceFor(source, meter string) string {
	suffix := " meter=" + meter
	if len(source)+len(suffix) > maxSource {
		source = fmt.Sprintf("%x", sha256.Sum256([]byte(source)))
	}
	return source + suffix
}

// passes reports whether an event meets the route's filter.
func (route Route) passes(event *cloudEvent) (bool, error) {
	if len(route.Filter) == 0 {
		return true, nil
	}
	text, err := event.content()
	if err != nil {
		return false, err
	}
	var data map[string]json.RawMessage
	if err := strict.Unmarshal(text, &data); err != nil {
		return false, fmt.Errorf("data: %w", err)
	}
	met := map[string]bool{} // by field
	for _, condition := range route.Filter {
		name, want, _ := strings.Cut(condition, "=")
		name, negated := strings.CutSuffix(strings.TrimPrefix(name, "$."), "!")
		value := lookUp(data, name)
		if value == nil {
			value = lookUp(data, "dimensions."+name)
		}
		if !negated {
			met[name] = met[name] || equals(value, want)
		} else if equals(value, want) {
			return false, nil
		}
	}
	for _, holds := range met {
		if !holds {
			return false, nil
		}
	}
	return true, nil
}

// equals compares a JSON value with a text. A number may be written in another way, as 200.0 for 200.
func equals(value json.RawMessage, want string) bool {
	var text string
	if json.Unmarshal(value, &text) == nil {
		return text == want
	}
	if float.Match(value) && float.MatchString(want) {
		return decimal.RequireFromString(string(value)).Equal(decimal.RequireFromString(want))
	}
	return string(value) == want
}
