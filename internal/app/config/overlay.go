package config

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// overlay applies the file, the variables and the flags to the defaults, in one walk through the structs, and records where each
// value comes from. It doesn't use yaml's decoder, which would turn 1.5 into 1, quote secrets in its errors, and name only the
// line, not the setting.
type overlay struct {
	*Config
	reader
	env   map[string]string // the variables that no setting has used yet
	flags []Flag
	known []string // the names of the variables that have an effect
}

// Flag is a setting from the command line.
type Flag struct {
	Name  string // as it was typed, for messages: --database-url
	Path  string
	Value string
}

// all sets all settings, and reports variables and flags that match none.
func (o *overlay) all(text []byte) {
	o.unknown = map[string]*Error{}
	o.group(reflect.ValueOf(o.Config).Elem(), o.parse(text), "")
	o.refuseUnknown()
}

// group sets the fields of the struct v. n is its node in the file, which may also have the keys more. It returns the entries
// of n.
func (o *overlay) group(v reflect.Value, n *yaml.Node, path string, more ...string) map[string]*yaml.Node {
	var fields []reflect.StructField
	var keys []string
	for _, f := range reflect.VisibleFields(v.Type()) {
		if key := f.Tag.Get("yaml"); key != "" && !f.Anonymous {
			fields, keys = append(fields, f), append(keys, key)
			if f.Type == secretType {
				more = append(more, key+fileSuffix)
			}
		}
	}
	given := o.entries(n, path, slices.Concat(keys, more))
	for i, f := range fields {
		field, at := v.FieldByIndex(f.Index), strings.TrimPrefix(path+"."+keys[i], ".")
		switch {
		case f.Type == secretType:
			o.secret(leaf{path: at, owner: v.Type(), field: f, value: field}, given[keys[i]], given[keys[i]+fileSuffix])
		case f.Type.Kind() == reflect.Map:
			o.names(field, given[keys[i]], at)
		case f.Type.Kind() == reflect.Struct && f.Type != reflect.TypeFor[time.Time]():
			o.group(field, given[keys[i]], at)
		default:
			o.value(leaf{path: at, owner: v.Type(), field: f, value: field}, given[keys[i]])
		}
	}
	return given
}

// laneName matches what the schema allows in weir.outbox.exporter.
var laneName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)

// names creates the entries of m, a map of structs.
func (o *overlay) names(m reflect.Value, n *yaml.Node, path string) {
	given := o.entries(n, path, nil)
	if path == "lanes" && len(given) == 0 {
		given = map[string]*yaml.Node{provider.Default.Type: nil}
	}
	if (path == "usage.tables" || path == "subscriptions") && given != nil { // {} removes all tables, and no setting none
		m.Set(reflect.MakeMap(m.Type()))
	}
	if path == "databases" {
		o.labels = slices.SortedFunc(maps.Keys(given), func(a, b string) int {
			return cmp.Or(given[a].Line-given[b].Line, given[a].Column-given[b].Column, strings.Compare(a, b))
		})
	}
	what := map[string]string{"lanes": "lane name", "databases": "label"}[path]
	for name := range sorted.Map(given) {
		if what != "" && !laneName.MatchString(name) {
			shown := redact.Quote(name)
			if setting.ShownName(name, nil) == name {
				shown = strconv.Quote(name)
			}
			o.refuse(o.place(given[name]), path, shown+" is not a valid "+what+": use up to 63 characters from a to z, 0 to 9 and _, and begin with a letter")
			continue
		}
		if m.IsNil() {
			m.Set(reflect.MakeMap(m.Type()))
		}
		entry := reflect.New(m.Type().Elem()).Elem()
		switch e := entry.Addr().Interface().(type) {
		case **Lane:
			*e = o.lane(given[name], path+"."+name)
		case exporter.Defaulted:
			e.SetDefaults()
			o.group(entry, given[name], path+"."+name)
		default:
			o.group(entry, given[name], path+"."+name)
		}
		m.SetMapIndex(reflect.ValueOf(name), entry)
	}
}

// lane returns a lane with the settings of its type. It also reads the sections of other types, which have no effect: a lane may
// be of type null for a while.
func (o *overlay) lane(n *yaml.Node, path string) *Lane {
	l := &Lane{Type: provider.Default.Type, Order: machine.BestEffort, Horizon: o.Policy.Horizon, History: machine.Setbacks, Remove: "confirmed", Keep: defaultKeep}
	given := o.group(reflect.ValueOf(l).Elem(), n, path, o.typeNames()...)
	if o.Origin(path+".forget_identities").Kind == "" {
		l.ForgetIdentities = l.Keep < leastMeteredKeep
	}
	others := slices.DeleteFunc(slices.Clone(o.types), func(t exporter.Type) bool {
		if t.Name != l.Type {
			return false
		}
		l.Settings = t.Settings()
		o.section(l.Settings, given[t.Name], path+"."+t.Name)
		return true
	})
	if l.Settings == nil { // a wrong type in the settings is refused before, and l has the default
		o.refuse(Origin{}, path+".type", "is missing: "+setting.Known(l.Type, o.typeNames()).Error())
	}
	if l.fifo() && o.Origin(path+".order").Kind == "" {
		l.Order = machine.PerKey
	}
	own := len(o.settings)
	known := o.known
	for _, t := range others {
		o.section(t.Settings(), given[t.Name], path+"."+t.Name)
	}
	o.known = known
	set := slices.DeleteFunc(o.settings[own:], func(s leaf) bool { return s.from.Kind == "" })
	o.settings = o.settings[:own+len(set)]
	return l
}

// fifo reports whether the lane sends to a queue that keeps the order in which messages arrive.
func (l *Lane) fifo() bool {
	queue, ok := l.Settings.(interface{ FIFO() bool })
	return ok && queue.FIFO()
}

func (o *overlay) section(s exporter.Settings, n *yaml.Node, path string) {
	if _, skipped := s.(*unread); skipped {
		return
	}
	o.group(reflect.ValueOf(s).Elem(), n, path)
}

func (c *Config) typeNames() []string {
	var names []string
	for _, t := range c.types {
		names = append(names, t.Name)
	}
	return names
}

// value sets s from the file, then from a variable, then from a flag. The last one wins.
func (o *overlay) value(s leaf, n *yaml.Node) {
	if n != nil {
		s.from = o.place(n)
		if text, err := s.written(n); err != nil {
			o.refuse(s.from, s.path, err.Error())
		} else if problem := o.truncatedSQL(&s, n); problem != "" {
			o.refuse(s.from, s.path, problem)
		} else {
			o.assign(&s, text)
		}
	}
	o.known = append(o.known, variables(s.path)...)
	for _, name := range variables(s.path) {
		text, ok := o.env[name]
		if !ok {
			continue
		}
		delete(o.env, name)
		if s.from.Kind == "env" {
			o.refuse(Origin{"env", name}, s.path, "is also set by "+s.from.Place+": keep one of them")
			continue
		}
		s.from = Origin{"env", name}
		o.assign(&s, text)
	}
	for _, f := range o.flags {
		if f.Path == s.path {
			s.from = Origin{"flag", f.Name}
			o.assign(&s, f.Value)
		}
	}
	o.settings = append(o.settings, s)
}

// written returns the text that the file has for a setting.
func (l *leaf) written(n *yaml.Node) (string, error) {
	if l.field.Tag.Get("form") == "headers" && !strings.HasSuffix(l.path, fileSuffix) {
		return headerLines(n)
	}
	return plain(n, l.field.Type.Kind() == reflect.Slice || l.field.Type == reflect.TypeFor[*[]string]())
}

func (o *overlay) assign(s *leaf, text string) {
	if s.field.Tag.Get("oneof") == "types" {
		if err := setting.Known(text, o.typeNames()); err != nil {
			o.refuse(s.from, s.path, err.Error())
			return
		}
	}
	switch s.value.Interface().(type) {
	case Secret:
		text = strings.TrimSpace(text) // a block of YAML ends with a newline
		o.secrets.Add(text)
	case DSN:
		text = strings.TrimSpace(text)
		o.secrets.Add(DSN(text).secrets()...)
	}
	if s.hasSecretPath() {
		o.secrets.AddAddress(text)
	}
	if err := s.set(text); err != nil {
		o.refuse(s.from, s.path, err.Error())
	}
}
