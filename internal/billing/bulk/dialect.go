package bulk

import (
	"cmp"
	"strings"
	"unicode/utf8"
)

// Dialect is what a person has said about a file. Open detects what is left empty.
type Dialect struct {
	Format     string `json:"-"` // ndjson, csv or copy
	Encoding   string `json:"-"`
	HeaderLine int    `json:"-"`

	Delimiter string   `json:"delimiter,omitempty"`
	Decimal   string   `json:"decimal,omitempty"`    // point or comma
	DateOrder string   `json:"date_order,omitempty"` // dmy, mdy or ymd
	Zone      string   `json:"zone,omitempty"`       // of times that name none
	Null      []string `json:"null,omitempty"`       // texts that stand for an empty cell
	Columns   []string `json:"columns,omitempty"`    // each FROM=TO
	Ignore    []string `json:"ignore,omitempty"`

	IgnoreOthers bool `json:"ignore_others,omitempty"` // all columns that have no meaning
	Selection

	Escaped bool     `json:"escaped,omitempty"` // set by the format copy
	Valued  []string `json:"valued,omitempty"`  // set by Open: meters that have lines with a value and lines without
}

// check validates the words that the flags take, and gives a tab its one spelling.
func (d *Dialect) check() error {
	if d.Format == "copy" {
		d.Format, d.Escaped, d.Delimiter = "csv", true, "\t"
	}
	if d.Delimiter == `\t` || d.Delimiter == "tab" {
		d.Delimiter = "\t"
	}
	comma, n := utf8.DecodeRuneInString(d.Delimiter)
	switch {
	case d.Delimiter != "" && (n != len(d.Delimiter) || strings.ContainsRune("\"\r\n\x00", comma) || comma == utf8.RuneError):
		return inputError("--delimiter %q: need one character, such as a comma or a semicolon, or the word tab", d.Delimiter)
	case d.Format != "" && d.Format != "ndjson" && d.Format != "csv":
		return inputError("--format %q: must be ndjson, csv or copy", d.Format)
	case d.Decimal != "" && d.Decimal != "point" && d.Decimal != "comma":
		return inputError("--decimal %q: must be point or comma", d.Decimal)
	case d.DateOrder != "" && d.DateOrder != "dmy" && d.DateOrder != "mdy" && d.DateOrder != "ymd":
		return inputError("--date-order %q: must be dmy, mdy or ymd", d.DateOrder)
	case d.HeaderLine < 0:
		return inputError("--header-line %d: must be 1 or more", d.HeaderLine)
	}
	return nil
}

// inherit fills in what d leaves open from the dialect of an earlier import.
func (d *Dialect) inherit(from Dialect) {
	d.Delimiter = cmp.Or(from.Delimiter, d.Delimiter)
	d.Decimal = cmp.Or(d.Decimal, from.Decimal)
	d.DateOrder = cmp.Or(d.DateOrder, from.DateOrder)
	d.Zone = cmp.Or(d.Zone, from.Zone)
	d.Escaped, d.Valued = from.Escaped, from.Valued
	d.IgnoreOthers = d.IgnoreOthers || from.IgnoreOthers
	if !from.empty() {
		d.Selection = from.Selection
	}
	d.Null = append(from.Null, d.Null...)
	d.Columns = append(from.Columns, d.Columns...)
	d.Ignore = append(from.Ignore, d.Ignore...)
}
