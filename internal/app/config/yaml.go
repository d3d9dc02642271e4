package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/setting"
)

// reader reads the YAML file with the settings, and collects all problems.
type reader struct {
	name    string
	lines   []string // of the file
	errs    []error
	unknown map[string]*Error // those of unknown keys, by their paths
}

func (r *reader) refuse(from Origin, path, problem string) {
	r.errs = append(r.errs, &Error{from, path, problem})
}

func (r *reader) place(n *yaml.Node) Origin {
	return Origin{"file", fmt.Sprintf("%s:%d", r.name, n.Line)}
}

// parse returns the top node of the file, or nil if it is empty.
func (r *reader) parse(text []byte) *yaml.Node {
	r.lines = sourceLines(text)
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var document, second yaml.Node
	switch err := decoder.Decode(&document); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		r.refuse(Origin{"file", r.name}, "", redact.Quotations(strings.TrimPrefix(err.Error(), "yaml: "))+cmp.Or(r.pasteHint(), r.quotingHint()))
		return nil
	}
	if err := decoder.Decode(&second); !errors.Is(err, io.EOF) {
		r.refuse(Origin{"file", r.name}, "", "contains more than one YAML document: keep one, and remove the line ---")
	}
	return document.Content[0]
}

// pasteHint returns the end of an error's message if a line has a typical trace of copying, and otherwise "".
func (r *reader) pasteHint() string {
	for i, line := range r.lines {
		switch text := strings.TrimLeft(line, " "); {
		case strings.HasPrefix(text, "\t"):
			return fmt.Sprintf(". Line %d is indented with a tab: use spaces", i+1)
		case strings.HasPrefix(text, "\u00a0"), strings.Contains(text, ":\u00a0"):
			return fmt.Sprintf(". Line %d has a no-break space: type an ordinary one", i+1)
		case strings.HasPrefix(text, "```"):
			return fmt.Sprintf(". Line %d is the fence of a Markdown block: remove it", i+1)
		}
	}
	return ""
}

// entries returns the entries of n by their keys. It reports keys that aren't known, unless known is nil.
func (r *reader) entries(n *yaml.Node, path string, known []string) map[string]*yaml.Node {
	n = resolved(n)
	if n == nil || n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		return nil // everything below it may be commented out
	}
	if n.Kind != yaml.MappingNode {
		r.refuse(r.place(n), path, "must contain keys, not "+kind(n)+r.pasteHint())
		return nil
	}
	given, lines := map[string]*yaml.Node{}, map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		at := strings.TrimPrefix(path+"."+shownKey(n, i, known), ".")
		switch first, twice := lines[key.Value]; {
		case twice:
			r.refuse(r.place(key), at, fmt.Sprintf("is already set in line %d: keep one of them", first))
			continue
		case known != nil && !slices.Contains(known, key.Value):
			hint := setting.DidYouMean(key.Value, known)
			if hint == "" {
				hint = "; must be one of " + strings.Join(known, ", ") + lookUp
			}
			refusal := &Error{r.place(key), at, "unknown key" + hint}
			r.errs = append(r.errs, refusal)
			r.unknown[path+"."+key.Value] = refusal
		}
		given[key.Value], lines[key.Value] = n.Content[i+1], key.Line
	}
	return given
}

// shownKey returns the key at n.Content[i] for a message. Between braces a key needs no colon, and one without a value
// may be the rest of a secret that has a comma.
func shownKey(n *yaml.Node, i int, known []string) string {
	key, value := n.Content[i], n.Content[i+1]
	if n.Style&yaml.FlowStyle != 0 && value.Tag == "!!null" {
		return setting.Shown(key.Value, known)
	}
	return setting.ShownName(key.Value, known)
}

// plain returns a value as it is written, so that in 'type: null' it is the word null. If list is true, a list is allowed too, and
// becomes words with commas between them.
func plain(n *yaml.Node, list bool) (string, error) {
	n = resolved(n)
	switch {
	case n.Kind == yaml.ScalarNode && n.Value == "" && n.Tag == "!!null":
		return "", errors.New("has no value: add one, or remove the line")
	case n.Kind == yaml.ScalarNode:
		return n.Value, nil
	case n.Kind == yaml.SequenceNode && list && !slices.ContainsFunc(n.Content, func(item *yaml.Node) bool { return item.Kind != yaml.ScalarNode }):
		var words []string
		for _, item := range n.Content {
			words = append(words, item.Value)
		}
		return strings.Join(words, ","), nil
	}
	return "", errors.New("must be a single value, not " + kind(n))
}

// headerLines returns headers as Name: value, each on a line. The file may have that text, or keys with values.
func headerLines(n *yaml.Node) (string, error) {
	n = resolved(n)
	switch n.Kind {
	case yaml.ScalarNode:
		return plain(n, false)
	case yaml.SequenceNode:
		return "", errors.New("must not be a list: write Name: value, each on a line")
	}
	var lines []string
	for pair := range slices.Chunk(n.Content, 2) {
		name := pair[0]
		value, err := plain(pair[1], false)
		if err != nil {
			return "", fmt.Errorf("the header in line %d %w", name.Line, err)
		}
		if strings.ContainsAny(name.Value, ":\r\n") || strings.ContainsAny(value, "\r\n") {
			return "", fmt.Errorf("the header in line %d has a line break, or a colon in its name: remove it", name.Line)
		}
		lines = append(lines, name.Value+": "+value)
	}
	return strings.Join(lines, "\n"), nil
}

// resolved returns the node for which an alias stands, and any other as it is.
func resolved(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func kind(n *yaml.Node) string {
	switch n.Kind {
	case yaml.SequenceNode:
		return "a list"
	case yaml.MappingNode:
		return "keys"
	}
	return "the value " + redact.Quote(n.Value)
}
