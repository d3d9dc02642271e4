package bulk

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/outbox"
)

// Items is the kind of input whose records are items for the outbox.
var Items = Kind[outbox.Item]{schema{noun: "item", keys: keysOf[outbox.Item](), object: "payload", nests: true,
	inner: []string{"customer", "meter", "feature", "value", "timestamp", "period_start", "received_at"}, clean: unlisted}, buildItem}

func buildItem(cells []cell, s *spelling) (it outbox.Item, first error) {
	var fields []cell // of the payload
	for _, c := range cells {
		var err error
		switch to := textOf(&it, c.name); {
		case to != nil:
			*to, err = s.word(c)
		case c.name == "payload":
			var text json.RawMessage
			if text, err = s.object(c); text != nil {
				it.Payload, err = respell(text, s)
			}
		default:
			fields = append(fields, c)
		}
		first = cmp.Or(first, err)
	}
	if fields != nil {
		text, err := join(fields, s)
		if first = cmp.Or(first, err); text != nil {
			it.Payload = text
		}
	}
	return it, first
}

// textOf returns the field of an item that has a key, or nil for the payload.
func textOf(it *outbox.Item, key string) *string {
	switch key {
	case "tenant_key":
		return &it.TenantKey
	case "subject_kind":
		return &it.SubjectKind
	case "subject_ref":
		return &it.SubjectRef
	case "exporter":
		return &it.Exporter
	case "destination_account":
		return &it.DestinationAccount
	case "mode":
		return &it.Mode
	case "mapping_version":
		return &it.MappingVersion
	case "order_key":
		return &it.OrderKey
	case "source":
		return &it.Source
	case "traceparent":
		return &it.Traceparent
	case "quarantine_reason":
		return &it.QuarantineReason
	}
	return nil
}

// isUsage reports whether a payload is for a billing provider. The fields of any other payload stay as they are.
func isUsage(has func(key string) bool) bool {
	return has("customer") && (has("meter") || has("feature"))
}

// join makes a payload of columns. An empty cell counts as missing.
func join(cells []cell, s *spelling) (json.RawMessage, error) {
	billed := isUsage(func(key string) bool {
		return slices.ContainsFunc(cells, func(c cell) bool { return c.name[len("payload."):] == key })
	})
	var first error
	fields := make(map[string]any, len(cells))
	for _, c := range cells {
		key, text := strings.TrimPrefix(c.name, "payload."), c.text
		if c.form == literal {
			setPath(fields, key, json.RawMessage(text))
			continue
		}
		if billed && key == "dimensions" && text != "" {
			object, err := s.object(c)
			if first = cmp.Or(first, err); object != nil {
				fields[key] = object
			}
			continue
		}
		if billed && text != "" {
			var err error
			text, err = usageField(key, c, s)
			first = cmp.Or(first, err)
		}
		if text != "" && !slices.Contains(s.Null, text) {
			setPath(fields, key, text)
		}
	}
	if first != nil || len(fields) == 0 || !s.settled {
		return nil, first
	}
	return json.Marshal(fields)
}

// respell rewrites the strings of a payload of usage that a provider wouldn't take as they are.
func respell(text json.RawMessage, s *spelling) (json.RawMessage, error) {
	var fields payload.Fields
	if strict.Unmarshal(text, &fields) != nil || !isUsage(func(key string) bool { return fields[key] != nil }) {
		return text, nil
	}
	changed := false
	for _, key := range [...]string{"value", "timestamp", "period_start", "received_at"} {
		given, _ := fields.Word(key)
		if given == "" {
			continue
		}
		read, err := usageField(key, cell{"payload." + key, given, quoted}, s)
		if err != nil {
			return text, err
		}
		if read != given {
			fields[key], changed = fmt.Appendf(nil, "%q", read), true
		}
	}
	if !changed {
		return text, nil
	}
	return json.Marshal(fields)
}

// usageField returns a field of a payload of usage as a provider takes it. A field that is written so already stays as
// it is, so that its item equals one that another producer has enqueued.
func usageField(key string, c cell, s *spelling) (string, error) {
	switch key {
	case "customer", "meter", "feature":
		return s.word(c)
	case "value":
		return s.number(c)
	case "timestamp", "period_start", "received_at":
		if key != "timestamp" && isMarker(c.text) {
			return s.word(c)
		}
		t, err := s.time(c)
		if err != nil || t.IsZero() {
			return "", err
		}
		if _, err := time.Parse(time.RFC3339, c.text); err == nil && c.text[13] == ':' && !strings.Contains(c.text, ",") {
			return c.text, nil
		}
		return t.UTC().Format(time.RFC3339Nano), nil
	}
	return c.text, nil
}

// unlisted converts a line that weir list --json has printed back to an item: it drops the keys that an item doesn't
// have, and quarantine_reason. Other lines stay as they are.
func unlisted(text []byte) []byte {
	if !bytes.Contains(text, []byte(`"identifier"`)) {
		return text
	}
	var fields map[string]json.RawMessage
	if strict.Unmarshal(text, &fields) != nil || fields["identifier"] == nil || fields["state"] == nil || fields["lease_token"] == nil {
		return text
	}
	keys := keysOf[outbox.Item]()
	maps.DeleteFunc(fields, func(key string, _ json.RawMessage) bool {
		return key == "quarantine_reason" || !slices.Contains(keys, key)
	})
	item, err := json.Marshal(fields)
	if err != nil {
		return text
	}
	return item
}
