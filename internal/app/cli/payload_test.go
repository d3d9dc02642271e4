package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/machine"
)

// nested is a payload with so many levels, and so many numbers in the innermost.
func nested(levels, numbers int) string {
	return `{"x": ` + strings.Repeat("[", levels) + "1" + strings.Repeat(", 1", numbers) + strings.Repeat("]", levels) + `}`
}

// One producer's payload never keeps people from seeing and moving the other items.
func TestPayloadsTooDeepToRead(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	for ref, levels := range map[string]int{"deep": 9_000, "deeper": 10_001} {
		db.Exec(t, fmt.Sprintf(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
			VALUES ('t', '%s', 'test', '1', '%s', 'unknown_meter')`, ref, nested(levels, 0)))
	}
	c.run("list").wants(exitOK, "deeper", "deep")
	c.run("show", "1").wants(exitOK, "[[[")
	c.run("show", "2").wants(exitOK, "[[[")
	for line := range strings.Lines(c.run("list", "--json").wants(exitOK).stdout) {
		if line = strings.TrimSpace(line); line != "" && !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %.200s", line)
		}
	}
	c.run("abandon", "--tenant", "t").wants(exitOK, "--token")
}

// Indented, a payload of half a megabyte would fill gigabytes.
func TestPayloadsThatGrow(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	text := nested(1_000, 1_000)
	var out strings.Builder
	items.PrintPayload(kit.Text{Writer: &out}, machine.PayloadText(text))
	if out.Len() > 2*len(text) {
		t.Errorf("%d bytes became %d", len(text), out.Len())
	}
	out.Reset()
	items.PrintPayload(kit.Text{Writer: &out}, machine.PayloadText(`{"customer": "cus_1", "dimensions": {"model": "large"}}`))
	if want := "  {\n    \"customer\": \"cus_1\",\n    \"dimensions\": {\n      \"model\": \"large\"\n    }\n  }\n"; out.String() != want {
		t.Errorf("got %s", out.String())
	}
}
