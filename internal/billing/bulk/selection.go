package bulk

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/weir-relay/weir/internal/base/sorted"
)

// Selection says which events the rows of a file stand for. With the zero value, each row is one event.
type Selection struct {
	Tenant string   `json:"tenant,omitempty"` // of all rows
	Meters []string `json:"meters,omitempty"` // one NAME for all rows, or several of NAME=COLUMN and NAME=1
	Where  []string `json:"where,omitempty"`  // each [METER:]COLUMN=VALUE or [METER:]COLUMN!=VALUE
}

func (s Selection) empty() bool { return s.Tenant == "" && len(s.Meters)+len(s.Where) == 0 }

// selector applies a Selection.
type selector struct {
	tenant string
	meters []meter // at least one
	fanned bool    // the meters name their values

	wanted map[string]string // the columns that it reads: their names as given, by the names of their cells
	met    map[string]bool   // those of them that the file has
	used   bool              // the file has a row
	cells  []cell            // the memory of an event's cells
}

// meter makes one event of a row.
type meter struct {
	name    string // "": the row says
	value   string // the name of the cell with its value; "" if it has none of its own
	filters []filter
}

// filter holds if a cell has one of some texts, or with not, none.
type filter struct {
	cell   string
	texts  []string
	not    bool
	shared bool // by all meters
}

// selected returns the name of the cell that gives a selector a column of the file.
func selected(column string) string { return "column " + fold(column) }

// newSelector returns nil for an empty selection.
func newSelector(given Selection) (*selector, error) {
	if given.empty() {
		return nil, nil
	}
	s := &selector{tenant: given.Tenant, wanted: map[string]string{}, met: map[string]bool{}}
	for _, text := range given.Meters {
		name, column, valued := strings.Cut(text, "=")
		repeated := slices.ContainsFunc(s.meters, func(m meter) bool { return m.name == name })
		if name == "" || repeated || column == "" && (valued || len(given.Meters) > 1) {
			return nil, inputError("--meter %q: write one NAME, or NAME=COLUMN or NAME=1 once for each meter", text)
		}
		m := meter{name: name}
		if s.fanned = valued; valued && column != "1" {
			m.value = s.want(column)
		}
		s.meters = append(s.meters, m)
	}
	if s.meters == nil {
		s.meters = []meter{{}}
	}
	for _, text := range given.Where {
		if err := s.addFilter(text); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *selector) want(column string) string {
	s.wanted[selected(column)] = column
	return selected(column)
}

func (s *selector) addFilter(condition string) error {
	column, text, ok := strings.Cut(condition, "=")
	column, not := strings.CutSuffix(column, "!")
	if !ok || column == "" || strings.HasPrefix(strings.TrimSpace(text), "'") || strings.HasPrefix(text, "=") {
		return inputError("--where %q: write COLUMN=VALUE or COLUMN!=VALUE, without quotes around the value", condition)
	}
	meters := s.meters
	if i := slices.IndexFunc(meters, func(m meter) bool { return strings.HasPrefix(column, m.name+":") }); i >= 0 {
		column = strings.TrimPrefix(column, meters[i].name+":")
		meters = meters[i : i+1]
	}
	f := filter{cell: s.want(column), not: not, shared: len(meters) == len(s.meters)}
	for i := range meters {
		meters[i].add(f, strings.TrimSpace(text))
	}
	return nil
}

// add adds a text to the filter that is like f.
func (m *meter) add(f filter, text string) {
	for i, known := range m.filters {
		if known.cell == f.cell && known.not == f.not && known.shared == f.shared {
			m.filters[i].texts = append(known.texts, text)
			return
		}
	}
	f.texts = []string{text}
	m.filters = append(m.filters, f)
}

// reads reports whether the selector, which may be nil, reads a column.
func (s *selector) reads(column string) bool { return s != nil && s.wanted[selected(column)] != "" }

// unmet returns an error for the columns that no row has had, if there was a row.
func (s *selector) unmet() error {
	var lacking []string
	for name, column := range sorted.Map(s.wanted) {
		if s.used && !s.met[name] {
			lacking = append(lacking, column)
		}
	}
	if lacking != nil {
		return inputError("the file has no column %s: correct --meter or --where", quotedList(lacking))
	}
	return nil
}

// errSkipped says that a row has no usage of a meter.
var errSkipped = errors.New("is left out")

// event returns the cells of a row's event for a meter. They are valid until the next call.
func (s *selector) event(m meter, row []cell, nulls []string) ([]cell, error) {
	s.used = true
	s.cells = s.cells[:0]
	for _, c := range row {
		switch {
		case s.wanted[c.name] != "":
			s.met[c.name] = true
		case c.name == "tenant_key" && s.tenant != "", c.name == "meter" && m.name != "":
			return nil, doubt("both the file and a flag give the %s: remove the flag, or --ignore the column", c.name)
		case c.name != "value" || !s.fanned:
			s.cells = append(s.cells, c)
		}
	}
	for _, f := range m.filters {
		if err := f.check(find(row, f.cell, nulls).text); err != nil {
			return nil, err
		}
	}
	if m.value != "" {
		value := find(row, m.value, nulls)
		if value.text == "" {
			return nil, errSkipped
		}
		value.name = "value"
		s.cells = append(s.cells, value)
	}
	if s.tenant != "" {
		s.cells = append(s.cells, cell{name: "tenant_key", text: s.tenant, form: quoted})
	}
	if m.name != "" {
		s.cells = append(s.cells, cell{name: "meter", text: m.name, form: quoted})
	}
	return s.cells, nil
}

// find returns a cell without the spaces around it, or the zero cell if its value is missing.
func find(row []cell, name string, nulls []string) cell {
	for _, c := range row {
		c.text = strings.TrimSpace(c.text)
		if c.name == name && !slices.Contains(nulls, c.text) && (c.form != literal || c.text != "null") {
			return c
		}
	}
	return cell{}
}

// check returns nil if the filter holds, errSkipped if it doesn't, and a Doubt if a program may have respelt the text.
func (f filter) check(text string) error {
	listed := slices.Contains(f.texts, text)
	for _, want := range f.texts {
		if !listed && plainly(text) == plainly(want) {
			return doubt("%s is %.40q, which may mean the %q in --where: spell the value in --where as the file does, "+
				"or if it stands for a missing value, name it with --null", f.cell, text, want)
		}
	}
	if listed == f.not {
		return errSkipped
	}
	return nil
}

// padded matches a whole number with needless zeros.
var padded = regexp.MustCompile(`^0*([0-9]+)(?:[.,]0+)?$`)

// plainly gives one spelling to the texts that databases and spreadsheets turn into each other.
func plainly(text string) string {
	if isMarker(text) {
		return ""
	}
	switch text = strings.TrimSuffix(strings.ToLower(norm.NFKC.String(text)), "."); text {
	case "t", "true", "yes":
		return "1"
	case "f", "false", "no":
		return "0"
	}
	return padded.ReplaceAllString(text, "$1")
}

func quotedList(names []string) string {
	texts := make([]string, len(names))
	for i, name := range names {
		texts[i] = fmt.Sprintf("%q", name)
	}
	return strings.Join(texts, ", ")
}
