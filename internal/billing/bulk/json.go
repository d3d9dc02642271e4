package bulk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
)

// objects turns JSON objects into rows.
type objects struct {
	*columns
	members strict.Members
	cells   []cell
	strange []string // the unknown keys of the object
}

func (o *objects) row(line int, text []byte) row {
	if !utf8.Valid(text) {
		return row{line: line, err: errEncoding}
	}
	input := string(text)
	if o.clean != nil {
		text = o.clean(text)
	}
	o.cells = o.cells[:0]
	o.strange = o.strange[:0]
	err := o.members.Each(text, o.add)
	err = cmp.Or(o.unknown(o.strange, "key"), err)
	return row{line: line, input: input, cells: o.cells, err: err}
}

// wrapped matches a list of objects, as an API returns its results under a key.
var wrapped = regexp.MustCompile(`^\[\s*\{`)

// add adds a member. In its path, the dots within the keys of nested objects are ownDot.
func (o *objects) add(path, value string, isString bool) error {
	name := withDots(path)
	if o.selector.reads(name) {
		if err := o.keep(selected(name), value, isString); err != nil {
			return err
		}
	}
	key, err := o.resolve(name, "key")
	nested := strings.HasPrefix(value, "{")
	switch opened := o.opens(name); {
	case nested && opened, nested && !isString && !o.lenient && errors.Is(err, errUnknown): // so that the error names paths
		var members strict.Members
		return members.Each([]byte(strings.TrimSpace(value)), func(inner, value string, isString bool) error {
			return o.add(path+"."+strings.ReplaceAll(inner, ".", ownDot), value, isString)
		})
	case opened && !isString && value == "null":
		return nil
	}
	if err != nil && !o.lenient && !isString && wrapped.MatchString(value) {
		return fmt.Errorf("the key %.40q holds a list of objects: if these are the %ss, take the list out, as jq '.data' does for the key data; "+
			"otherwise add --ignore %s", name, o.noun, sanitize.Argument(name))
	}
	if errors.Is(err, errUnknown) {
		o.strange = append(o.strange[:min(len(o.strange), maxColumns)], name)
		return nil
	}
	if key == "" {
		return err
	}
	if o.nests && path != name {
		if inner, ok := strings.CutPrefix(key, o.object+"."); ok && strings.HasSuffix(name, inner) && o.given[fold(name)] == "" {
			key = o.object + "." + path[len(path)-len(inner):]
		}
	}
	return o.keep(o.partOfAt(key, o.cells), value, isString)
}

func (o *objects) keep(key, value string, isString bool) error {
	if len(o.cells) == maxColumns {
		return fmt.Errorf("has more than %d keys", maxColumns)
	}
	if err := o.clash(key, o.cells); err != nil {
		return err
	}
	c := cell{key, value, literal}
	if isString {
		c.form = quoted
	}
	o.cells = append(o.cells, c)
	return nil
}

// jsonLines reads one object from each line, so that a bad line doesn't affect the next.
func jsonLines(text io.Reader, noun string, read func(line int, text []byte) row) rows {
	in := split(text, nil)
	return func() (row, error) {
		for {
			p, err := in.next()
			if err != nil {
				return row{}, err
			}
			if p.long {
				return row{line: p.from, err: fmt.Errorf("is longer than %s: write one %s a line", units.Bytes(maxRecord), noun)}, nil
			}
			if text := bytes.TrimSpace(bytes.TrimPrefix(p.text, []byte(byteOrderMark))); len(text) > 0 {
				return read(p.from, text), nil
			}
		}
	}
}

// jsonValues reads objects that stand in arrays or follow each other. After a mistake of syntax nobody can tell where
// the next object begins, so such a mistake ends the input.
func jsonValues(in *strict.Values, o *objects) rows {
	return func() (row, error) {
		value, line, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return row{}, err
		case err != nil:
			return row{}, inputError("the JSON can't be read beyond line %d: %v", line, err)
		}
		return o.row(line, value), nil
	}
}
