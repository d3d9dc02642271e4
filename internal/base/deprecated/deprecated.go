// Package deprecated adds the field names of release 77ac999 to JSON that weir prints or serves.
//
// It edits the text, so the types of the output don't carry the old names, and the order of the fields stays.
package deprecated

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// field is a deprecated field of the objects at a path. In the path, * stands for every element or value.
type field struct {
	path, name string
	from       string            // the field that has its value
	values     map[string]string // JSON values that the deprecated field writes differently
}

// fields has the deprecated fields of each document: the output of a command, or the response to a request.
var fields = map[string][]field{
	"weir enqueue":     {{name: "already_there", from: "existing"}},
	"weir slot status": slot(""),
	"weir slot drop":   slot("slot"),
	"weir status":      slices.Concat(slot("slot"), lanes("relay.lanes.*"), []field{{path: "reconcile.*", name: "suspects", from: "reported_failures"}}),
	"weir reconcile": {
		{path: "lanes.*", name: "reads", from: "requests"},
		{path: "lanes.*", name: "left_out", from: "skipped"},
		{"lanes.*.buckets.*", "standing", "status", standings},
		{"bucket", "standing", "status", standings},
	},
	"weir recover": {{path: "items.*", name: "as", from: "to", values: map[string]string{`""`: ""}}},
	"GET /status": slices.Concat(slot("stream.slot"), lanes("lanes.*"), []field{
		{path: "stream.recreations", name: "fuse", from: "retained_wal"},
		{path: "checkpoint", name: "Inexact", from: "inexact"},
		{path: "checkpoint", name: "Drift", from: "drift"},
		{path: "checkpoint", name: "Written", from: "written"},
	}),
}

var standings = map[string]string{`"in_flight"`: `"moving"`, `"forgotten"`: `"unclear"`}

func slot(path string) []field {
	return []field{{path: path, name: "lag_bytes", from: "unconfirmed_bytes"}}
}

func lanes(path string) []field {
	return []field{
		{path: path, name: "held", from: "claimed"},
		{path: path, name: "window", from: "concurrency_limit"},
		{path: path, name: "later", from: "timers"},
		{path: path, name: "sweeping", from: "sweep_pending"},
		{path: path, name: "oldest_pending_age_seconds", from: "oldest_open_age_seconds"},
	}
}

// Fields returns a document's JSON with its deprecated fields.
func Fields(document string, text []byte) []byte {
	for _, f := range fields[document] {
		text = Add(text, f.path, f.name, func(object map[string]json.RawMessage) json.RawMessage {
			if other, ok := f.values[string(object[f.from])]; ok {
				return json.RawMessage(other)
			}
			return object[f.from]
		})
	}
	return text
}

// Add returns JSON with one more field in each object at path, unless the object has it already or value returns nothing.
func Add(text []byte, path, name string, value func(object map[string]json.RawMessage) json.RawMessage) []byte {
	if path == "" {
		var object map[string]json.RawMessage
		if json.Unmarshal(text, &object) != nil || len(object) == 0 || object[name] != nil {
			return text
		}
		v, end := value(object), bytes.LastIndexByte(text, '}')
		if len(v) == 0 {
			return text
		}
		return slices.Concat(text[:end], []byte(`,"`+name+`":`), v, text[end:])
	}
	step, rest, _ := strings.Cut(path, ".")
	d := json.NewDecoder(bytes.NewReader(text))
	opening, err := d.Token()
	if _, nested := opening.(json.Delim); err != nil || !nested {
		return text
	}
	var out []byte
	copied := 0
	for d.More() {
		var key json.Token
		if opening == json.Delim('{') {
			key, err = d.Token()
		}
		var member json.RawMessage
		if err != nil || d.Decode(&member) != nil {
			return text
		}
		if end := int(d.InputOffset()); step == "*" || key == step {
			out = append(append(out, text[copied:end-len(member)]...), Add(member, rest, name, value)...)
			copied = end
		}
	}
	return append(out, text[copied:]...)
}
