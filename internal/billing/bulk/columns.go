package bulk

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/setting"
)

// columns maps the names that a file gives its columns, or the keys of its objects, to the keys of a schema.
type columns struct {
	schema
	given    map[string]string // by folded name; "" is ignored
	selector *selector         // may be nil
	lenient  bool              // unknown names are ignored
	parents  map[string]bool   // the folded names of the objects into which a flag's path leads
	lowered  map[string]string // the names whose key is taken to be in lower case, by that key
}

// maxName limits the length of a key, also in messages.
const maxName = 256

func newColumns(s schema, d Dialect) (*columns, error) {
	selector, err := newSelector(d.Selection)
	if err != nil {
		return nil, err
	}
	c := &columns{schema: s, given: map[string]string{}, selector: selector, lenient: d.IgnoreOthers,
		parents: map[string]bool{}, lowered: map[string]string{}}
	for _, pair := range d.Columns {
		at := strings.LastIndex(pair, "=")
		if at < 0 || !c.has(pair[at+1:]) {
			return nil, inputError("--column %q: write FROM=TO, where TO is %s.KEY or one of %s", pair, s.object, strings.Join(s.keys, ", "))
		}
		c.given[fold(pair[:at])] = pair[at+1:]
	}
	for _, name := range d.Ignore {
		c.given[fold(name)] = ""
	}
	paths := slices.Collect(maps.Keys(c.given))
	if selector != nil {
		paths = slices.AppendSeq(paths, maps.Values(selector.wanted))
	}
	for _, path := range paths {
		for i := range path {
			if path[i] == '.' {
				c.parents[fold(path[:i])] = true
			}
		}
	}
	return c, nil
}

// opens reports whether a flag names a path below name, as payload.value is below payload.
func (c *columns) opens(name string) bool { return len(c.parents) > 0 && c.parents[fold(name)] }

// inherited returns the key of a path that no flag names, if one ignores an object above it or maps that to the
// schema's object.
func (c *columns) inherited(path string) (string, error) {
	for at := strings.LastIndex(path, "."); at > 0; at = strings.LastIndex(path[:at], ".") {
		switch key, ok := c.given[fold(path[:at])]; {
		case ok && key == "":
			return "", nil
		case key == c.object:
			return key + path[at:], nil
		}
	}
	return "", errUnknown
}

// has reports whether name is a key of the schema or of its object.
func (s schema) has(name string) bool {
	inner, ok := strings.CutPrefix(name, s.object+".")
	return ok && inner != "" || slices.Contains(s.keys, name)
}

// resolve returns the key that a name stands for, or "" if it is ignored. what is "column" or "key".
func (c *columns) resolve(name, what string) (string, error) {
	if len(c.given) == 0 && slices.Contains(c.keys, name) {
		return name, nil
	}
	if len(name) > maxName {
		return "", fmt.Errorf("the name of a %s begins with %q and is %d bytes long: need at most %d", what, name[:maxName], len(name), maxName)
	}
	folded := fold(name)
	if key, ok := c.given[folded]; ok {
		return key, nil
	}
	for _, key := range c.keys {
		if fold(key) == folded {
			return key, nil
		}
	}
	object, inner, dotted := strings.Cut(strings.TrimSpace(name), ".")
	if object == c.object && inner != "" {
		return object + "." + inner, nil
	}
	lower := strings.ToLower(inner)
	known := slices.DeleteFunc(slices.Clone(c.inner), func(key string) bool { return !strings.EqualFold(key, inner) })
	switch {
	case !dotted || fold(object) != c.object:
		if c.selector.reads(name) {
			return "", nil
		}
		return c.inherited(name)
	case inner == "":
		return "", fmt.Errorf("the %s %q is incomplete: write the key after the dot", what, name)
	case len(known) == 1:
		return c.object + "." + known[0], nil
	case inner == lower:
	case len(known) == 0 && c.lower && len(c.lowered) < maxColumns: // a program has changed the case of all of the name
		c.lowered[lower] = name
	default:
		return "", c.caseDoubt(name, lower, inner)
	}
	return c.object + "." + lower, nil
}

func (s schema) caseDoubt(name, lower, other string) error {
	return doubt("%q may mean the key %q or %q: say which, as in --column %s", name, lower, other,
		sanitize.Argument(name+"="+s.object+"."+lower))
}

// errUnknown says that the schema has no such key or column.
var errUnknown = errors.New("unknown name")

// unknown returns the error for all keys or columns of a record that the schema doesn't have, or nil.
func (c *columns) unknown(names []string, what string) error {
	const most = 100
	switch {
	case len(names) == 0 || c.lenient:
		return nil
	case len(names) == 1:
		return c.oneUnknown(names[0], what)
	}
	return fmt.Errorf("%d %ss aren't fields of an %s: %s. The fields are %s. Map those that you need with --column FROM=TO%s",
		len(names), what, c.noun, quotedList(names[:min(len(names), most)]), strings.Join(c.keys, ", "),
		cmp.Or(c.advice, ", and leave out each other one with --ignore"))
}

func (s schema) oneUnknown(name, what string) error {
	text := fmt.Sprintf("the %s %q isn't a field of an %s", what, name, s.noun)
	if near := setting.Nearest(name, s.keys); near != "" {
		text += "; did you mean " + near + "?"
	} else {
		text += ": the fields are " + strings.Join(s.keys, ", ") + "."
	}
	return fmt.Errorf("%s Map it with --column %s, or leave it out with --ignore %s", text,
		sanitize.Argument(name+"=KEY"), sanitize.Argument(name))
}

// clash returns an error if key can't stand beside the keys before it.
func (s schema) clash(key string, before []cell) error {
	if s.incomplete(key) {
		return fmt.Errorf("has the incomplete path %s: write a key after each dot", withDots(key))
	}
	for _, c := range before {
		switch {
		case withDots(c.name) == withDots(key):
			return fmt.Errorf("%s is there twice: keep one", withDots(key))
		case s.holds(c.name, key), s.holds(key, c.name):
			return fmt.Errorf("has both %s and %s: use one way to write the %[1]s", withDots(min(key, c.name)), withDots(max(key, c.name)))
		}
	}
	return nil
}
