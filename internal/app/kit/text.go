package kit

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Text writes for people. Values come from producers and providers, so it replaces their control characters.
type Text struct {
	io.Writer
	settings   *config.Config // to which it fits commands and settings in the text; may be nil
	transcript *Transcript    // gets sentences and tables too; may be nil
}

// Write replaces no control characters. It fits only the commands that one call has whole.
func (w Text) Write(p []byte) (int, error) {
	_, err := io.WriteString(w.Writer, w.settings.Advise(string(p)))
	return len(p), err
}

// Say prints a line. Times are in UTC.
func (w Text) Say(format string, args ...any) {
	for i, arg := range args {
		switch arg.(type) {
		case string, time.Time:
			args[i] = cell(arg)
		}
	}
	sentence := fmt.Sprintf(format, args...)
	if w.transcript != nil {
		w.transcript.Parts = append(w.transcript.Parts, Part{Sentence: sentence})
	}
	fmt.Fprintln(w, sentence)
}

func cell(value any) string {
	if t, ok := value.(time.Time); ok {
		return units.Time(t)
	}
	return sanitize.Line(fmt.Sprint(value))
}

// Table is rows in columns.
type Table struct {
	Rows   [][]any
	header []any
	w      Text
}

// Table returns an empty table, which may have no header.
func (w Text) Table(header ...any) *Table { return &Table{header: header, w: w} }

// Row adds a row. Its values are written as by Say.
func (t *Table) Row(values ...any) { t.Rows = append(t.Rows, values) }

// Print prints the table, even if it has no rows.
func (t *Table) Print() {
	var text bytes.Buffer
	columns := tabwriter.NewWriter(&text, 0, 8, 2, ' ', 0)
	line := func(row []any) (cells []string) {
		for _, value := range row {
			cells = append(cells, cell(value))
		}
		if row != nil {
			fmt.Fprintln(columns, strings.TrimRight(strings.Join(cells, "\t"), "\t"))
		}
		return cells
	}
	part := Part{Header: line(t.header)}
	for _, row := range t.Rows {
		part.Rows = append(part.Rows, line(row))
	}
	if t.w.transcript != nil {
		t.w.transcript.Parts = append(t.w.transcript.Parts, part)
	}
	columns.Flush() //nolint:errcheck // it writes to memory
	fmt.Fprint(t.w, &text)
}

// PrintOr prints the table, or says a sentence if it has no rows.
func (t *Table) PrintOr(format string, args ...any) {
	if len(t.Rows) == 0 {
		t.w.Say(format, args...)
	} else {
		t.Print()
	}
}

// PrintBetween prints the table between two texts, or nothing if it has no rows.
func (t *Table) PrintBetween(before, after string) {
	if len(t.Rows) > 0 {
		fmt.Fprint(t.w, before)
		t.Print()
		fmt.Fprint(t.w, after)
	}
}
func Short(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	return string([]rune(s)[:n-1]) + "…"
}

// ErrorLine returns an error in one line. That of a connection has a line for each address.
func ErrorLine(err error) string {
	return sanitize.Line(strings.Join(strings.Fields(err.Error()), " "))
}
