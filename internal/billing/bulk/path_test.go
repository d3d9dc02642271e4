package bulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/outbox"
)

func TestPathsNest(t *testing.T) {
	const billed = "payload.customer,payload.meter,"
	for name, tt := range map[string]struct {
		input   string
		dialect Dialect
		want    string // the payload, or part of the error
	}{
		"a dimension": {input: billed + "payload.dimensions.model,payload.dimensions.region\nc,m,large,eu",
			want: `{"customer":"c","dimensions":{"model":"large","region":"eu"},"meter":"m"}`},
		"an empty one": {input: billed + "payload.dimensions.model\nc,m,", want: `{"customer":"c","meter":"m"}`},
		"dimensions with dots": {input: billed + "payload.dimensions.ai,payload.dimensions.ai.model\nc,m,x,y",
			want: `{"customer":"c","dimensions":{"ai":"x","ai.model":"y"},"meter":"m"}`},
		"dimensions as JSON": {input: billed + "payload.dimensions\n" + `c,m,"{""model"": ""large""}"`,
			want: `{"customer":"c","dimensions":{"model":"large"},"meter":"m"}`},
		"a mapped column": {input: billed + "Model\nc,m,large", dialect: Dialect{Columns: []string{"Model=payload.dimensions.model"}},
			want: `{"customer":"c","dimensions":{"model":"large"},"meter":"m"}`},
		"a message":      {input: "payload.a.b.c,payload.a.d,payload.ab\n1,2,3", want: `{"a":{"b":{"c":"1"},"d":"2"},"ab":"3"}`},
		"a path in JSON": {input: `{"payload.a.b": 1, "payload.a.c": [2]}`, want: `{"a":{"b":1,"c":[2]}}`},
		"a dot in a key of JSON": {input: `{"payload": {"a": 0, "a.b": 1, "c": {"d.e": 2, "f": 3}}}`, dialect: Dialect{Ignore: []string{"payload.c.f"}},
			want: `{"a":0,"a.b":1,"c":{"d.e":2}}`},
		"such a key, mapped": {input: `{"payload": {"a.b": 1}}`, dialect: Dialect{Columns: []string{"payload.a.b=payload.a.b"}}, want: `{"a":{"b":1}}`},
		"a value above":      {input: "payload.a,payload.a.b\n1,2", want: "the header has both payload.a and payload.a.b"},
		"a value below":      {input: "payload.dimensions.a,payload.dimensions\n1,2", want: "has both payload.dimensions and payload.dimensions.a"},
		"a clash in JSON":    {input: `{"payload.a": {"b": 1}, "payload.a.c": 2}`, want: "has both payload.a and payload.a.c"},
		"two dots":           {input: "mode,payload.a..b\n1,2", want: "incomplete path payload.a..b"},
		"a dot at the end":   {input: "mode,payload.dimensions.\n1,2", want: "incomplete path payload.dimensions."},
	} {
		t.Run(name, func(t *testing.T) {
			var got string
			f, err := open(t, Items, tt.input+"\n", tt.dialect)
			if err == nil {
				err = f.each(t.Context(), io.Discard, func(r Record[outbox.Item]) error {
					text, _ := r.Item.Payload.(json.RawMessage)
					got = string(text)
					return r.Err
				})
			}
			if err == nil && got != tt.want || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("want %s, got %s, %v", tt.want, got, err)
			}
		})
	}
}

// What a provider won't get is named before the first line is loaded, also if only the last line has it.
func TestUnsentKeysAreNamedFirst(t *testing.T) {
	now := time.Now().UTC().Format(time.RFC3339)
	line := func(lane, at, more string) string {
		return fmt.Sprintf(`{"subject_ref": "r", "exporter": %q, "payload": {"customer": "c", "meter": "m", "value": 1, "timestamp": %q%s}}`+"\n", lane, at, more)
	}
	for name, tt := range map[string]struct{ last, notice, doubt string }{
		"known keys":         {last: line("", now, `, "dimensions": {"a": "b"}, "note": null`)},
		"keys for people":    {last: line("", now, `, "model": "large", "by": "me"`), notice: `never sent to the billing provider: "by", "model"`},
		"a flat dimension":   {last: line("", now, `, "dimensions.model": "large"`), doubt: `line 2: the payload's key "dimensions.model" would never be sent`},
		"a misspelt key":     {last: line("", now, `, "dimension": {"model": "large"}`), doubt: `"dimension"`},
		"another case":       {last: line("", now, `, "Dimensions": {"model": "large"}`), doubt: `"Dimensions"`},
		"beside the real":    {last: line("", now, `, "dimension": "3D", "dimensions": {}`), notice: `"dimension"`},
		"a lane of messages": {last: line("events", "2020-01-01T00:00:00Z", `, "dimension": 3`)},
		"old usage":          {last: line("", "2020-01-01T00:00:00Z", ""), notice: "1 item, the first in line 2, whose timestamp"},
		"future usage":       {last: line("", "2100-01-01T00:00:00Z", ""), notice: "1 item, the first in line 2, whose timestamp"},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := open(t, Items, line("", now, "")+tt.last, Dialect{})
			if err != nil {
				t.Fatal(err)
			}
			var notice string
			target := &Enqueue{
				Defaults: outbox.Item{TenantKey: "t", Mode: "test"},
				Bills:    func(lane string) bool { return lane == "stripe" },
				Notice:   func(text string) { notice += text },
			}
			loaded, err := Load(t.Context(), f, target, nil, Options{Batch: 1, Progress: io.Discard, Report: func(r Refused) { t.Error(r.Error) }})
			if (notice == "") != (tt.notice == "") || !strings.Contains(notice, tt.notice) {
				t.Errorf("want the notice %q, got %q", tt.notice, notice)
			}
			if tt.doubt == "" && (err != nil || loaded.Valid != 2) {
				t.Errorf("got %+v, %v", loaded, err)
			}
			if tt.doubt != "" && (!errors.As(err, new(Doubt)) || !strings.Contains(err.Error(), tt.doubt) || loaded.Read != 0) {
				t.Errorf("want the doubt %q, got %+v, %v", tt.doubt, loaded, err)
			}
		})
	}
}
