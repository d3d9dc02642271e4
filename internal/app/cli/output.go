package cli

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/deprecated"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// result returns where a command says its result. With --json it prints v instead, and the text goes nowhere.
func (a *app) result(v any) Text {
	if !a.json {
		return Text{Writer: a.stdout, settings: a.loaded}
	}
	out, err := a.marshal(a.loaded, v)
	var indented bytes.Buffer
	if !deep(out) && json.Indent(&indented, out, "", "  ") == nil {
		out = indented.Bytes()
	}
	if err == nil {
		_, err = a.stdout.Write(out)
	}
	a.unprinted = err
	return Text{Writer: io.Discard}
}

// emit prints the result of a command that isn't a Command.
func (a *app) emit(v any, text func(io.Writer)) error {
	text(a.result(v))
	return a.unprinted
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

// withDeprecatedFields adds the deprecated fields to text, the JSON of the result v of a command.
func withDeprecatedFields(command string, v any, text []byte) []byte {
	if p, ok := v.(*admin.Preview); ok && p.Hour == nil {
		no := func(map[string]json.RawMessage) json.RawMessage { return json.RawMessage("false") }
		text = deprecated.Add(deprecated.Add(text, "", "performed", no), "items.*", "done", no)
		if p.Action == admin.Recover.Name {
			text = deprecated.Add(text, "", "applied", no)
		}
	}
	return deprecated.Fields(command, text)
}
