package bulk

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
)

// columns maps the names that a file gives its columns, or the keys of its objects, to the keys of a schema.
type columns struct {
	schema
	given    map[string]string // by folded name; "" is ignored
	selector *selector         // may be nil
	lenient  bool              // unknown names are ignored
}

// maxName limits the length of a key, also in messages.
const maxName = 256

func newColumns(s schema, d Dialect) (*columns, error) {
	selector, err := newSelector(d.Selection)
	if err != nil {
		return nil, err
	}
	c := &columns{schema: s, given: map[string]string{}, selector: selector, lenient: d.IgnoreOthers}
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
	return c, nil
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
		return "", errUnknown
	case inner == "":
		return "", fmt.Errorf("the %s %q is incomplete: write the key behind the dot", what, name)
	case len(known) == 1:
		return c.object + "." + known[0], nil
	case inner != lower: // a program may have changed the case of all of the name
		return "", doubt("the %s %q may mean the key %q or %q: say which, as in --column %q", what, name, lower, inner, name+"="+c.object+"."+lower)
	}
	return c.object + "." + inner, nil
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
	return fmt.Errorf("%d %ss aren't those of an %s: %s. There are %s. Map those that you need with --column FROM=TO%s",
		len(names), what, c.noun, quotedList(names[:min(len(names), most)]), strings.Join(c.keys, ", "),
		cmp.Or(c.advice, ", and leave out each other one with --ignore"))
}

func (s schema) oneUnknown(name, what string) error {
	text := fmt.Sprintf("the %s %q isn't one of an %s", what, name, s.noun)
	if near := setting.Nearest(name, s.keys); near != "" {
		text += "; did you mean " + near + "?"
	} else {
		text += ": there are " + strings.Join(s.keys, ", ") + "."
	}
	return errors.New(text + fmt.Sprintf(" Map it with --column %q, or leave it out with --ignore %q", name+"=KEY", name))
}

// clash returns an error if key can't stand beside the keys before it.
func (s schema) clash(key string, before []cell) error {
	for _, c := range before {
		switch {
		case c.name == key:
			return fmt.Errorf("%s is there twice: keep one", key)
		case c.name == s.object && strings.HasPrefix(key, s.object+"."), key == s.object && strings.HasPrefix(c.name, s.object+"."):
			return fmt.Errorf("has both %s and %s: use one way to write the %[1]s", s.object, max(key, c.name))
		}
	}
	return nil
}
