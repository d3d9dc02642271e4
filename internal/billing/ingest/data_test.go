package ingest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/usage"
)

// A meter reads its own fields in data of any form.
func TestValueField(t *testing.T) {
	for _, tt := range []struct{ aggregate, field, data, want string }{
		{"sum", "tokens", `{"model":"large","cost":null,"value":"x","tokens":17}`, "17|map[model:large]|"},
		{"sum", "$.usage.input", `{"usage":{"input":"12.50"},"model":null}`, "12.50|map[]|"},
		{"sum", "tokens", `{"tokens":1,"dimensions":{"model":7}}`, "1|map[model:7]|"},
		{"sum", "cost", `{"cost":1.3500000000000001e-05}`, "0.0000135|map[]|"},
		{"sum", "cost", `{"cost":100.0}`, "100|map[]|"},
		{"sum", "cost", `{"cost":0.0}`, "0|map[]|"},
		{"unique", "user", `{"user":41}`, "|map[]|41"},
		{"unique", "user", `{"user":"ann"}`, "|map[]|ann"},
		{"count", "", `{"route":"/a","model":"large"}`, "|map[model:large]|"},
		{"count", "", `{"value":-1,"dimensions":{"model":"large"}}`, "-1|map[model:large]|"},

		{"sum", "tokens", `{"value":3}`, "data.tokens is missing"},
		{"sum", "tokens", `{"tokens":null}`, "null|map[]|"},
		{"sum", "$.usage.input", `{"usage":{"input":null}}`, "null|map[]|"},
		{"unique", "user", `{"user":null}`, "data.user is missing"},
		{"sum", "tokens", `null`, "data.tokens is missing"},
		{"sum", "a.b", `{"a":7}`, "data.a.b is missing"},
		{"sum", "tokens", `{"tokens":true}`, "need a decimal number"},
		{"sum", "a.b", `{"a":{"b":1,"b":2}}`, "b is there twice"},
		{"sum", "tokens", `{"tokens":1,"model":""}`, `dimensions has "model"`},
		{"sum", "tokens", `{"tokens":1,"model":"a","dimensions":{"model":"b"}}`, "keep one"},
		{"sum", "tokens", `{"tokens":1},"model":"a"`, "send it as data.dimensions.model"},
		{"sum", "", `{"tokens":1}`, "value_field"},
	} {
		m := &Meter{usage.Rules{Aggregate: tt.aggregate, Dimensions: []string{"model"}, Provider: true}, tt.field}
		var e usage.Event
		c, err := structured([]byte(event("a", `,"data":`, tt.data)))
		if err == nil {
			e, err = c.usage(map[string]*Meter{"m": m})
		}
		got := fmt.Sprintf("%s|%v|%s", e.Value, e.Dimensions, e.Key)
		if err == nil && got != tt.want || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s of %s: want %s, got %s, %v", tt.field, tt.data, tt.want, got, err)
		}
	}
}
