package envelope

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/machine"
)

func TestPayloads(t *testing.T) {
	on := Lane{Settings: exporter.MessageSettings{Envelopes: true}}
	for _, tt := range []struct{ payload, body, headers, code string }{
		{payload: `{"weir_orders": "7", "a": {"weir_body": 1}}`, body: `{"weir_orders": "7", "a": {"weir_body": 1}}`},
		{payload: `{"weir_body": {"n": 1.10}}`, body: `{"n": 1.10}`},
		{payload: `{"weir_body": "null"}`, body: "null"},
		{payload: `{"weir_body": "", "weir_headers": null, "weir_content_type": null}`},
		{payload: `{"weir_body": null, "weir_body_base64": "YWJj\nZA=="}`, body: "abcd"},
		{payload: `{"weir_body": "", "weir_headers": {"a": null, "B": 12345678901234567890, "c": true}}`, headers: "{B 12345678901234567890} {c true}"},
		{payload: `{"weir_body": null}`, code: CodeInvalid},
		{payload: `{"weir_body": "", "weir_body_base64": ""}`, code: CodeInvalid},
		{payload: `{"weir_body": "\\x0811"}`, code: CodeInvalid},
		{payload: `{"weir_body": "", "headers": {}}`, code: CodeInvalid},
		{payload: `{"weir_body64": "YQ=="}`, code: CodeInvalid},
		{payload: `{"weir_body_base64": 1234}`, code: CodeInvalid},
		{payload: `{"weir_body": "", "weir_headers": "{}"}`, code: CodeInvalid},
		{payload: `{"weir_body": "", "weir_headers": {"a": [1]}}`, code: CodeHeaderInvalid},
		{payload: `{"weir_body": "", "weir_headers": {"a": 1, "A": 1}}`, code: CodeHeaderInvalid},
		{payload: `{"weir_body": "", "weir_headers": {"a\nb": 1}}`, code: CodeHeaderInvalid},
		{payload: `{"weir_body": "", "weir_content_type": "a\nb"}`, code: CodeHeaderInvalid},
		{payload: `{"weir_body": "", "weir_headers": {"Content-Type": "a"}, "weir_content_type": "b"}`, code: CodeHeaderInvalid},
		{payload: `{"weir_body": "", "weir_headers": {"TraceParent": "x"}}`, code: CodeHeaderReserved},
	} {
		item := &machine.Item{Payload: []byte(tt.payload)}
		m, problem := on.Message(item)
		if problem != nil || tt.code != "" {
			if problem == nil || problem.Code != tt.code {
				t.Errorf("%s: got %v, want %q", tt.payload, problem, tt.code)
			}
			continue
		}
		if string(m.Body) != tt.body || fmt.Sprint(m.Headers) != "["+tt.headers+"]" {
			t.Errorf("%s: got %q with %v", tt.payload, m.Body, m.Headers)
		}
		// Without the setting, the item is sent with the same bytes or not at all.
		off, problem := Lane{}.Message(item)
		if (problem != nil) != m.Enveloped || problem == nil && string(off.Body) != tt.body {
			t.Errorf("%s without envelopes: got %q, %v", tt.payload, off.Body, problem)
		}
	}
}

func TestContentType(t *testing.T) {
	for _, tt := range []struct{ lane, payload, want string }{
		{"", `{"weir_body": "{\"a\":1}"}`, "application/json"},
		{"", `{"weir_body": "<a/>"}`, "application/octet-stream"},
		{"Content-Type: a/lane", `{"a": 1}`, "a/lane"},
		{"Content-Type: a/lane", `{"weir_body": "", "weir_content_type": "a/own"}`, "a/own"},
	} {
		l := Lane{Settings: exporter.MessageSettings{Envelopes: true, Headers: tt.lane}}
		m, problem := l.Message(&machine.Item{Payload: []byte(tt.payload)})
		if problem != nil || m.ContentType() != tt.want || len(m.Headers) > 1 {
			t.Errorf("%+v: got %v, %v", tt, m.Headers, problem)
		}
	}
}

func TestWrongSecretHeadersAreNotQuoted(t *testing.T) {
	for _, text := range []string{"hidden", "hidden name: hidden", "weir-hidden: hidden", "env: hidden", "A: hidden\nB: hidden"} {
		l := Lane{
			Settings: exporter.MessageSettings{Headers: "Env: test", SecretHeaders: exporter.NewSecret(text)},
			Rules:    Rules{MaxHeaders: 2},
		}
		var wrong setting.Problems
		l.Validate(&wrong)
		if len(wrong) != 1 || wrong[0].Path != "secret_headers" || strings.Contains(wrong.Error(), "hidden") {
			t.Errorf("%q: got %v", text, wrong)
		}
	}
}
