package bulk

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-relay/weir/usage"
)

// Events is the kind of input whose records are raw usage.
var Events = Kind[usage.Event]{
	noun: "event", keys: keysOf[usage.Event](), object: "dimensions", lower: true,
	advice: " or --meter NAME=COLUMN. If the file has no tenant or meter, give it with --tenant or --meter NAME. Add " +
		"--ignore-others to leave out the rest",
	build: buildEvent,
}

// EventsOf is Events for meters with these rules. In a header whose case a program has changed, such as
// DIMENSIONS.MODEL, it recognises their dimensions.
func EventsOf(meters map[string]*usage.Rules) Kind[usage.Event] {
	kind := Events
	for _, rules := range meters {
		kind.inner = append(kind.inner, rules.Dimensions...)
	}
	kind.inner = slices.Compact(slices.Sorted(slices.Values(kind.inner)))
	return kind
}

// buildEvent reads all cells, also after a mistake, so that the survey sees each of them.
func buildEvent(cells []cell, s *spelling) (e usage.Event, first error) {
	valued := false
	for _, c := range cells {
		var err error
		switch c.name {
		case "tenant_key":
			e.TenantKey, err = tenantKey(c, s)
		case "meter":
			e.Meter, err = s.word(c)
		case "key":
			e.Key, err = s.word(c)
		case "event_id":
			e.ID, err = identifier(c, s)
		case "source":
			e.Source, err = identifier(c, s)
		case "value":
			e.Value, err = s.number(c)
			valued = true
		case "at":
			if c, err = wholeAt(c, cells); err == nil {
				e.At, err = s.time(c)
			}
			if !s.settled && !e.At.IsZero() {
				s.days.note(e.At, c.text)
			}
		case secondAt:
		case "dimensions":
			if s.settled {
				e.Dimensions, err = s.sets.ofObject(c, s)
			}
		default:
			var value string
			if value, err = s.word(c); value != "" && s.settled {
				s.sets.columns = append(s.sets.columns, [2]string{strings.TrimPrefix(c.name, "dimensions."), value})
			}
		}
		first = cmp.Or(first, err)
	}
	if set := s.sets.ofColumns(); set != nil {
		e.Dimensions = set
	}
	if s.fanned && e.ID != "" { // as for an event that feeds several meters over HTTP
		e.Source += " meter=" + e.Meter
	}
	switch {
	case s.IgnoreOthers && !valued && !s.fanned:
		first = errors.New("has no value, which may be in an ignored column: name that column with --column FROM=value, " +
			"or count lines with --meter NAME=1")
	case !s.settled:
		if !e.At.IsZero() {
			s.spans.Add(&e)
		}
		s.noteValue(e.Meter, valued)
	case first == nil && !valued && s.lacksValues():
		first = errors.New("has no value, nor has any other line: correct the path in --column FROM=value")
	case first == nil && !valued && slices.Contains(s.Valued, e.Meter):
		first = errors.New("value is missing, although other lines of the meter have one: write a number, even if it is 1")
	}
	return e, first
}

// noteValue finds the meters that have lines with a value and lines without.
func (s *spelling) noteValue(meter string, valued bool) {
	const maxMeters = 10_000
	first, seen := s.valued[meter]
	switch {
	case !seen && len(s.valued) < maxMeters && len(meter) <= maxName:
		s.valued[strings.Clone(meter)] = valued
	case seen && first != valued && !slices.Contains(s.Valued, meter):
		s.Valued = append(s.Valued, strings.Clone(meter))
	}
}

// lacksValues reports whether a flag names the path of the value, and no line has one.
func (s *spelling) lacksValues() bool {
	named := slices.ContainsFunc(s.Columns, func(pair string) bool {
		return strings.HasSuffix(pair, "=value") && strings.Contains(pair, ".")
	})
	return named && s.Valued == nil && !slices.Contains(slices.Collect(maps.Values(s.valued)), true)
}

// tenantKey refuses an integer that a program has saved as a float: it would be another tenant.
func tenantKey(c cell, s *spelling) (string, error) {
	word, err := s.word(c)
	if number, float := strings.CutSuffix(word, ".0"); float && c.form == plain && whole.MatchString(number) {
		return "", fmt.Errorf("%s is %.40s: export it as a whole number, or if it is text, as JSON", c.name, word)
	}
	return word, err
}

// identifier refuses spaces around an id instead of removing them: the id may be recorded with them or without.
func identifier(c cell, s *spelling) (string, error) {
	word, err := s.word(c)
	if word != "" && word != c.text {
		return "", fmt.Errorf("%s is %.40q, with a space around it: remove the space, unless the event is recorded with it", c.name, c.text)
	}
	return word, err
}

// identifiable returns why an event of the file with a name couldn't be recognised in a later import.
func identifiable(e usage.Event, name string) error {
	switch {
	case e.At.IsZero():
		return errors.New("at is missing: this field must give the time of the event, as in 2026-03-01T14:03:07Z")
	case e.ID != "":
	case e.Source != "":
		return errors.New("has a source and no event_id: add the event_id, or leave out both")
	case name == "":
		return errors.New("has no event_id, and the input has no name by which weir could recognise the line in a later " +
			"import: add --name")
	}
	return nil
}
