// Package envelopetest tests that a destination's consumers get the headers and bytes of envelopes.
package envelopetest

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Secret is the value of the secret header in Settings.
const Secret = "6f1c0b7e/52a94d38"

// Settings returns those that Run expects of the lane.
func Settings() exporter.MessageSettings {
	return exporter.MessageSettings{
		Envelopes:     true,
		Headers:       "X-Environment: eu, production",
		SecretHeaders: exporter.NewSecret("X-Api-Key: " + Secret),
	}
}

// Destination is a lane with its consumer.
type Destination struct {
	Exporter exporter.Exporter
	// Read returns the message of an item as a client gets it. Run asks for each accepted item once, in their order.
	Read func(item *machine.Item) (body []byte, header func(name string) string)
	// TextOnly says that the destination takes no binary or empty body.
	TextOnly bool
	// Refused has payloads that only this destination quarantines, with their codes.
	Refused map[string]string
}

// Item returns a new item in its first attempt.
func Item(payload string) machine.Item {
	return machine.Item{
		Attempts: 1, FirstAttempt: true, Identity: sha256.Sum256([]byte(rand.Text())),
		TenantKey: "acme", SubjectKind: "order", SubjectRef: "order:17", Mode: "live", Payload: []byte(payload),
	}
}

// WithHeader returns an envelope with one header.
func WithHeader(name, value string) string {
	return fmt.Sprintf(`{"weir_body": "x", "weir_headers": {%q: %q}}`, name, value)
}

// OfSize returns an envelope whose body has so many bytes.
func OfSize(n int) string { return `{"weir_body": "` + strings.Repeat("x", n) + `"}` }

// Run sends envelopes, a plain payload, and envelopes that must be quarantined.
func Run(t *testing.T, d Destination) {
	t.Helper()
	refused := map[string]string{
		WithHeader("Weir-Identifier", "x"): "header_reserved",
		WithHeader("x-api-key", "x"):       "header_reserved",
		WithHeader("Note", "a\r\nB: c"):    "header_invalid",
		`{"weir_body_base64": "?"}`:        "envelope_invalid",
	}
	maps.Copy(refused, d.Refused)

	var binary []byte
	for b := range 256 {
		binary = append(binary, byte(b))
	}
	const text = " {\"z\":1.0,\r\n\t\"a\":\"<é>\"} "
	for _, body := range []string{text, string(binary), ""} {
		payload := fmt.Sprintf(`{"weir_headers": {"correlation-ID": "c-17: zoë"}, "weir_content_type": "application/x-test", "weir_body_base64": %q}`,
			base64.StdEncoding.EncodeToString([]byte(body)))
		if d.TextOnly && body != text {
			refused[payload] = "body_unsupported"
			continue
		}
		item := Item(payload)
		o := d.Exporter.Deliver(t.Context(), []machine.Item{item})[0]
		d.arrives(t, &item, o, body, map[string]string{"correlation-ID": "c-17: zoë", "content-type": "application/x-test"})
	}

	const plain = `{"body": "from before", "headers": {"a": "b"}}`
	for payload, code := range refused {
		items := []machine.Item{Item(payload), Item(payload), Item(plain)}
		items[1].FirstAttempt = false
		got := d.Exporter.Deliver(t.Context(), items)
		if got[0].Kind != exporter.Quarantined || got[0].Code != code || got[1].Kind != exporter.Uncertain {
			t.Fatalf("%.100s: got %+v, want %s", payload, got, code)
		}
		if coded, ok := d.Exporter.(exporter.Coded); !ok || !slices.Contains(coded.Codes(), code) {
			t.Errorf("the exporter doesn't name the code %s", code)
		}
		d.arrives(t, &items[2], got[2], plain, map[string]string{"a": ""})
	}
}

// arrives checks that an item has arrived with a body, its own headers and those of the lane.
func (d Destination) arrives(t *testing.T, item *machine.Item, o exporter.Outcome, body string, headers map[string]string) {
	t.Helper()
	if o.Kind != exporter.Accepted {
		t.Fatalf("%.100s: got %+v", item.Payload, o)
	}
	got, header := d.Read(item)
	if string(got) != body {
		t.Errorf("got the body %q, want %q", got, body)
	}
	headers["X-Environment"] = "eu, production"
	headers["X-Api-Key"] = Secret
	for name, want := range headers {
		if got := header(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
