package bulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/times"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
)

// spelling reads the values of a file. During the survey it notes what each value shows about how the file is written.
// After settle, it reads all values in the one way that is left.
type spelling struct {
	*Dialect
	line    int  // of the record that is being read
	settled bool // until then, what shows no spelling needn't be read
	fanned  bool // as in selector
	times   times.Reader

	decimal, dateOrder choice
	thousands          [2]witness       // the first value that is a thousand times larger in this way than in the other
	yearFirst          witness          // the first date that may begin with its year
	yearLast           bool             // a date of that form can't
	doubts             map[string]error // the first that each flag would settle

	sets   dimensionSets
	spans  imported.Spans  // of the events
	days   dayTotals       // likewise
	valued map[string]bool // by meter: whether its first line has a value
}

func newSpelling(d *Dialect) (s *spelling, err error) {
	s = &spelling{Dialect: d, doubts: map[string]error{}, valued: map[string]bool{},
		decimal: choice{flag: "--decimal", ways: [2]string{"point", "comma"}, chosen: &d.Decimal,
			means: [2]string{"a decimal point", "a decimal comma"}},
		dateOrder: choice{flag: "--date-order", ways: [2]string{"dmy", "mdy"}, chosen: &d.DateOrder,
			means: [2]string{"the day first", "the month first"}},
	}
	if s.times.Choose = s.chooseDate; d.Zone != "" {
		if s.times.Zone = s.times.Location(d.Zone); s.times.Zone == nil {
			return nil, inputError("--zone %q: need UTC, a name such as Europe/Berlin, or an offset such as +01:00", d.Zone)
		}
	}
	return s, nil
}

// unsure notes that the file needs a flag, and returns the problem of the value.
func (s *spelling) unsure(flag, format string, args ...any) error {
	problem := fmt.Errorf(format, args...)
	if s.doubts[flag] == nil {
		s.doubts[flag] = fmt.Errorf("line %d: %w", s.line, problem)
	}
	return problem
}

// settle ends the survey.
func (s *spelling) settle() error {
	if err := errors.Join(s.settleDecimal(), s.settleDateOrder(), s.doubts["--zone"], s.doubts["--null"]); err != nil {
		return Doubt{err}
	}
	s.settled = true
	return nil
}

// choice is one of two ways to write something, which holds for a whole file.
type choice struct {
	flag        string
	ways, means [2]string
	chosen      *string // one of ways, or ""

	only   [2]witness // the first value that can be read in only this way
	either witness    // the first value whose meaning depends on the way
}

type witness struct {
	line int
	text string
}

// pick returns which reading of a value holds, given which are possible and whether they are equal, or -1 for none.
func (c *choice) pick(w witness, possible [2]bool, equal bool) int {
	way := slices.Index(c.ways[:], *c.chosen)
	switch {
	case way >= 0 && possible[way]:
		return way
	case way >= 0 || possible == [2]bool{}:
		return -1
	case possible[0] != possible[1]:
		if way = slices.Index(possible[:], true); c.only[way].line == 0 {
			c.only[way] = w
		}
		return way
	case !equal && c.either.line == 0:
		c.either = w
	}
	return 0
}

func (c *choice) settle() error {
	advice := fmt.Sprintf("add %s %s or %[1]s %[3]s", c.flag, c.ways[0], c.ways[1])
	first, second := c.only[0], c.only[1]
	switch {
	case *c.chosen != "":
	case first.line != 0 && second.line != 0:
		return fmt.Errorf("line %d: %.40q has %s, but %.40q in line %d has %s: %s", second.line, second.text, c.means[1], first.text, first.line, c.means[0], advice)
	case first.line != 0:
		*c.chosen = c.ways[0]
	case second.line != 0:
		*c.chosen = c.ways[1]
	case c.either.line != 0:
		return fmt.Errorf("line %d: %.40q can be read with %s or with %s, and no other line shows which: %s", c.either.line, c.either.text, c.means[0], c.means[1], advice)
	}
	return nil
}

// markers are what databases, languages and spreadsheets write in place of a missing value.
var markers = []string{`\N`, "NULL", "Null", "null", "(null)", "(NULL)", "<null>", "<NULL>", "[null]", "[NULL]", "ᴺᵁᴸᴸ", "␀",
	"None", "nil", "<nil>", "undefined", "NaN", "nan", "NA", "<NA>", "N/A", "n/a", "#N/A", "#NV"}

func isMarker(text string) bool { return slices.Contains(markers, text) }

var (
	whole = regexp.MustCompile(`^(0|-?[1-9][0-9]*)$`)
	// rounded matches what a spreadsheet makes of a long number, whose last digits are then lost.
	rounded = regexp.MustCompile(`^[0-9][.,][0-9]+[Ee]\+[0-9]+$`)
)

// word returns a cell that names something, or "" if it is missing.
func (s *spelling) word(c cell) (string, error) {
	text := c.text
	if c.form == plain {
		text = strings.TrimSpace(text)
	}
	id := c.name == "event_id" || c.name == "subject_ref" // two records with the same one are one
	switch {
	case text == "", c.form == literal && text == "null":
		return "", nil
	case c.form == literal && !whole.MatchString(text):
		return "", fmt.Errorf("%s is %.40s: need a string or a whole number", c.name, text)
	case slices.Contains(s.Null, text):
		return "", nil
	case s.Null == nil && (isMarker(text) && (c.form == plain || id) || id && (text == "-" || text == "none")):
		return "", s.unsure("--null", "%s is %s, which may be the marker of a missing value: if so, add --null %s; if it is text, add --null ''",
			c.name, text, sanitize.Argument(text))
	case c.form == plain && strings.Contains(text, "+") && rounded.MatchString(text):
		return "", fmt.Errorf("%s is %.40s, a number that a spreadsheet has rounded: export the column as text", c.name, text)
	}
	return text, nil
}

// object returns a cell that holds JSON, or nil if it is missing.
func (s *spelling) object(c cell) (json.RawMessage, error) {
	text := strings.TrimSpace(c.text)
	switch {
	case c.form != quoted && text == "", c.form != quoted && isMarker(text), slices.Contains(s.Null, text):
		return nil, nil
	case c.form != literal && !json.Valid([]byte(text)):
		return nil, fmt.Errorf("%s is not JSON", c.name)
	}
	return json.RawMessage(text), nil
}
