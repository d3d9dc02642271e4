package payload

import (
	"fmt"
	"strings"
	"testing"
)

func TestMisnamedDimensions(t *testing.T) {
	for name, c := range map[string]struct{ dimensions, events, want string }{
		"misspelt":                      {"model", "model; modle", "[{model modle}]"},
		"another word":                  {"model", "llm", "[{model llm}]"},
		"left out":                      {"model region", "model; ; region", "[]"},
		"a further key":                 {"model", "model trace", "[]"},
		"left out, with a further key":  {"model", "model trace; trace", "[]"},
		"misspelt, with a further key":  {"model", "model trace; modle trace", "[{model modle}]"},
		"misspelt, and sometimes both":  {"model", "model modle; modle", "[{model modle}]"},
		"misspelt, and one is left out": {"model region", "Model", "[{model Model}]"},
		"a meter without dimensions":    {"", "modle", "[]"},
	} {
		var events [][]string
		for keys := range strings.SplitSeq(c.events, ";") {
			events = append(events, strings.Fields(keys))
		}
		if got := fmt.Sprint(MisnamedDimensions(strings.Fields(c.dimensions), events)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
