package kit

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"io"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Result returns where a command says its result. With --json it prints v instead, and the text goes nowhere.
func (a *App) Result(v any) Text {
	if !a.JSON {
		return Text{Writer: a.Stdout, settings: a.Settings, transcript: a.transcript}
	}
	out, err := a.marshal(a.Settings, v)
	var indented bytes.Buffer
	if !Deep(out) && json.Indent(&indented, out, "", "  ") == nil {
		out = indented.Bytes()
	}
	if err == nil {
		_, err = a.Stdout.Write(out)
	}
	a.Unprinted = err
	return Text{Writer: io.Discard}
}

// marshal returns the JSON of a command's result in the database of the settings.
func (a *App) marshal(settings *config.Config, v any) ([]byte, error) {
	out, err := sanitize.JSON(v)
	if err != nil {
		return nil, err
	}
	return AdviseJSON(settings, out), nil
}

// Line prints a value as one line of JSON.
func (a *App) Line(v any) error {
	out, err := sanitize.JSON(v)
	if err == nil {
		_, err = a.Stdout.Write(AdviseJSON(a.Settings, out))
	}
	return err
}

// maxIndented limits the indented levels. Each level adds two spaces to every line below it, and a payload can have half a
// million lines.
const maxIndented = 16

// Deep reports whether JSON has more than maxIndented levels.
func Deep(p []byte) bool {
	tokens := jsontext.NewDecoder(bytes.NewReader(p), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for tokens.StackDepth() <= maxIndented {
		if _, err := tokens.ReadToken(); err != nil {
			return false
		}
	}
	return true
}
