package usage_test

import (
	"testing"

	"github.com/weir-relay/weir/usage"
)

func TestTenantInJSON(t *testing.T) {
	for text, want := range map[string]string{`9007199254740993`: "9007199254740993", `"07"`: "07", `4.0`: "", `[]`: ""} {
		var e usage.Event
		err := e.UnmarshalJSON([]byte(`{"tenant_key": ` + text + `}`))
		if e.TenantKey != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v", text, e.TenantKey, err)
		}
	}
}
