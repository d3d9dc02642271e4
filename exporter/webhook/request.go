package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// event is a CloudEvent without its data. Extensions have names of lower-case letters and digits only.
type event struct {
	SpecVersion     string `json:"specversion"`
	ID              string `json:"id"`
	Source          string `json:"source"`
	Type            string `json:"type"`
	Subject         string `json:"subject,omitempty"`
	Time            string `json:"time"`
	DataContentType string `json:"datacontenttype"`
	PartitionKey    string `json:"partitionkey,omitempty"`
	Traceparent     string `json:"traceparent,omitempty"`
}

// event returns an item as an event: its subject is the tenant, and its time that of the usage.
func (e *Exporter) event(item *machine.Item, m *envelope.Message) event {
	kind := e.settings.EventType
	if kind == "" {
		kind = item.SubjectKind
	}
	return event{
		SpecVersion: "1.0", ID: item.Identifier(), Source: e.settings.Source, Type: kind, Subject: item.TenantKey,
		Time: usageTime(item, m.Body).UTC().Format(time.RFC3339Nano), DataContentType: m.ContentType(),
		PartitionKey: item.OrderKey, Traceparent: exporter.Traceparent(item),
	}
}

// usageTime returns the body's timestamp. If it has none, it is the time at which the item was enqueued.
func usageTime(item *machine.Item, body []byte) time.Time {
	var payload struct {
		Timestamp time.Time `json:"timestamp"`
	}
	if strict.Pick(body, &payload) != nil || payload.Timestamp.IsZero() {
		return item.InsertedAt
	}
	return payload.Timestamp
}

// body returns an item's request body, which is the same in every attempt, and the headers that belong to it.
func (e *Exporter) body(item *machine.Item, m *envelope.Message) ([]byte, http.Header, error) {
	header := newHeader(m)
	switch e.settings.Format {
	case CloudEvents:
		header.Set("Content-Type", "application/cloudevents+json") // OpenMeter refuses it with a charset
		whole := struct {
			event
			Data   json.RawMessage `json:"data,omitzero"`
			Base64 []byte          `json:"data_base64,omitzero"`
		}{event: e.event(item, m)}
		if m.Exact {
			whole.Base64 = m.Body
		} else {
			whole.Data = m.Body
		}
		text, err := json.Marshal(whole)
		return text, header, err
	case CloudEventsBinary:
		v := e.event(item, m)
		for name, value := range map[string]string{
			"specversion": v.SpecVersion, "id": v.ID, "source": v.Source, "type": v.Type, "subject": v.Subject, "time": v.Time,
			"partitionkey": v.PartitionKey, "traceparent": v.Traceparent,
		} {
			if value != "" {
				header.Set("Ce-"+name, escape(value))
			}
		}
	}
	return m.Body, header, nil
}

// escape encodes an attribute for a header, as the HTTP binding of CloudEvents says.
func escape(value string) string {
	var b strings.Builder
	for _, c := range []byte(value) {
		if c <= ' ' || c > '~' || c == '"' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// request returns the request of one attempt.
func (e *Exporter) request(ctx context.Context, item *machine.Item, body []byte, header http.Header, now time.Time) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.settings.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = header
	header.Set("Webhook-Id", item.Identifier())
	header.Set("Webhook-Timestamp", strconv.FormatInt(now.Unix(), 10))
	if parent := exporter.Traceparent(item); parent != "" {
		header.Set("Traceparent", parent)
	}
	signing, err := parseKeys(e.settings.Secret.Reveal())
	if err != nil {
		return nil, err
	}
	if len(signing) > 0 {
		header.Set("Webhook-Signature", signing.sign(item.Identifier(), now, body))
	}
	if token := e.settings.Token.Reveal(); token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	return r, nil
}

// post sends a request once. With "repeat: false", a request that may have left needs a person, so it is worth a second
// write to know whether its body has. Without a body, the head is the whole request.
func (e *Exporter) post(r *http.Request) transmit.Response {
	if !e.settings.Repeat && r.ContentLength > 0 {
		return transmit.Do(e.transport, r)
	}
	return transmit.DoWhole(e.transport, r)
}
