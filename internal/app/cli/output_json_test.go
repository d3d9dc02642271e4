package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/kit"
)

func TestJSONIsFitForATerminal(t *testing.T) {
	nested := strings.Repeat("[", 500) + strings.Repeat("]", 500)
	for given, want := range map[string]string{
		nested:                         nested,
		"\"é<\u009b\u202e\U000e0001\"": `"é<\u009b\u202e\udb40\udc01"`,
	} {
		var out strings.Builder
		a := &kit.App{}
		a.Stdout.Writer, a.JSON = &out, true
		a.Result(json.RawMessage(given))
		if a.Unprinted != nil || a.Line(json.RawMessage(given)) != nil || out.String() != want+"\n"+want+"\n" {
			t.Errorf("got %.100q, want %.100q twice", out.String(), want)
		}
	}
}
