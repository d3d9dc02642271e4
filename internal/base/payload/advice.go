package payload

import (
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
)

// RepeatAdvice says what to do about an item that exists with a payload which differs in the keys. Whoever obeys it bills
// nothing twice. weir.refuse_changed_repeat() in the schema has the same hints.
func RepeatAdvice(keys []string) string {
	switch {
	case slices.Contains(keys, "timestamp"):
		return "Send the event's own time instead of now(), so that a repeat has the same payload. " +
			"Keep the subject_ref: with a new one, the event is billed twice. Use a new subject_ref only for a new event."
	case slices.Contains(keys, "value"):
		return "weir keeps the first value. To correct it, enqueue only the difference, under a new subject_ref " +
			"that stays the same if you retry."
	}
	return "When you enqueue an event again, give it the same payload as the first time. Use a new " +
		"subject_ref only for a new event, or this event is sent twice."
}

// Unsent returns the names of the fields that no billing provider gets, sorted.
func (f Fields) Unsent() []string {
	var names []string
	for name := range f {
		if !slices.Contains(known, name) && f.Get(name) != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// MeansDimensions reports whether an unsent field is a slip for the dimensions: "dimensions.model", or a misspelling in a
// payload that has none.
func (f Fields) MeansDimensions(name string) bool {
	object, _, dotted := strings.Cut(name, ".")
	return (dotted || f.Get("dimensions") == nil) && setting.Nearest(object, []string{"dimensions"}) != ""
}
