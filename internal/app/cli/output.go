package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// emit prints the result of a command: as one JSON value with --json, and by calling text without it.
func (a *app) emit(v any, text func(io.Writer)) error {
	if !a.json {
		var said strings.Builder
		text(&said)
		io.WriteString(a.stdout, a.loaded.Advise(said.String())) //nolint:errcheck // there is nowhere to report it
		return nil
	}
	out, err := a.marshal(a.loaded, v)
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	if !deep(out) && json.Indent(&indented, out, "", "  ") == nil {
		out = indented.Bytes()
	}
	_, err = a.stdout.Write(out)
	return err
}

// marshal returns the JSON of a command's result in the database of the settings.
func (a *app) marshal(settings *config.Config, v any) ([]byte, error) {
	out, err := sanitize.JSON(v)
	if err != nil {
		return nil, err
	}
	return adviseJSON(settings, withDeprecatedFields(a.command, v, out)), nil
}

func (a *app) line(v any) error {
	out, err := sanitize.JSON(v)
	if err == nil {
		_, err = a.stdout.Write(adviseJSON(a.loaded, out))
	}
	return err
}

// table prints rows below a header, in columns. Cells hold one line.
func table(w io.Writer, header []string, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	if header != nil {
		fmt.Fprintln(t, strings.Join(header, "\t"))
	}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = sanitize.Line(cell)
		}
		fmt.Fprintln(t, strings.TrimRight(strings.Join(cells, "\t"), "\t"))
	}
	t.Flush() //nolint:errcheck // there is nowhere to report it
}

func short(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	return string([]rune(s)[:n-1]) + "…"
}

// maxIndented limits the indented levels. Each level adds two spaces to every line below it, and a payload can have half a
// million lines.
const maxIndented = 16

// deep reports whether JSON has more than maxIndented levels.
func deep(p []byte) bool {
	level := 0
	tokens := json.NewDecoder(bytes.NewReader(p))
	tokens.UseNumber()
	for {
		token, err := tokens.Token()
		if err != nil {
			return false
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			if level++; level > maxIndented {
				return true
			}
		case json.Delim('}'), json.Delim(']'):
			level--
		}
	}
}
