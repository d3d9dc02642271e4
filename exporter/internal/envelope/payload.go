package envelope

import (
	"bytes"
	"encoding/base64"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
)

// The keys of an envelope. They aren't nested, so that weir replace --payload can change one and keep the others.
const (
	keyHeaders     = "weir_headers"
	keyContentType = "weir_content_type"
	keyBody        = "weir_body"
	keyBase64      = "weir_body_base64"
)

// member is a key of a JSON object with its value: a string without its quotes, or anything else as it is written.
type member struct {
	key, value string
	isString   bool
}

func (m member) isNull() bool   { return !m.isString && m.value == "null" }
func (m member) isObject() bool { return !m.isString && m.value[0] == '{' }
func (m member) isArray() bool  { return !m.isString && m.value[0] == '[' }

// marksEnvelope also holds for near misses, such as weir_header, so that they are reported instead of sent.
func (m member) marksEnvelope() bool {
	return strings.HasPrefix(m.key, keyBody) || strings.HasPrefix(m.key, "weir_header") || m.key == keyContentType
}

func members(object []byte) ([]member, error) {
	var all []member
	err := new(strict.Members).Each(bytes.TrimSpace(object), func(key, value string, isString bool) error {
		all = append(all, member{key: key, value: value, isString: isString})
		return nil
	})
	return all, err
}

// read returns the message that a payload describes. A key whose value is null counts as missing.
func read(payload []byte) (Message, *Problem) {
	if !bytes.Contains(payload, []byte(`"weir_`)) { // spares nearly all plain payloads the parsing
		return Message{Body: payload}, nil
	}
	all, err := members(payload)
	if err != nil {
		return Message{}, Problemf(CodeInvalid, "the payload can't be read: %v", err)
	}
	if !slices.ContainsFunc(all, member.marksEnvelope) {
		return Message{Body: payload}, nil
	}
	m := Message{Enveloped: true}
	for _, field := range slices.DeleteFunc(all, member.isNull) {
		var problem *Problem
		switch field.key {
		case keyHeaders:
			problem = m.readHeaders(field)
		case keyContentType:
			problem = m.readContentType(field)
		case keyBody, keyBase64:
			problem = m.readBody(field)
		default:
			problem = Problemf(CodeInvalid, "an envelope can't have the key %.40q: it takes only %s, %s, and %s or %s",
				field.key, keyHeaders, keyContentType, keyBody, keyBase64)
		}
		if problem != nil {
			return Message{}, problem
		}
	}
	if m.Body == nil {
		return Message{}, Problemf(CodeInvalid, `the envelope's body is missing or null: set %s or %s; "" is an empty body`,
			keyBody, keyBase64)
	}
	return m, nil
}

func (m *Message) readHeaders(field member) *Problem {
	all, err := members([]byte(field.value))
	if !field.isObject() || err != nil {
		return Problemf(CodeInvalid, `%s isn't an object: write it like {"Correlation-Id": "c-17"}`, keyHeaders)
	}
	for _, h := range slices.DeleteFunc(all, member.isNull) {
		if h.isObject() || h.isArray() {
			return Problemf(CodeHeaderInvalid, "the header %.60q has an object or array as its value: write a string", h.key)
		}
		m.Headers = append(m.Headers, Header{Name: h.key, Value: h.value})
	}
	return nil
}

func (m *Message) readContentType(field member) *Problem {
	if !field.isString {
		return Problemf(CodeInvalid, `%s isn't a string: write it like "application/xml"`, keyContentType)
	}
	if field.value != "" {
		m.Headers = append(m.Headers, Header{Name: ContentType, Value: field.value})
	}
	return nil
}

// byteaText matches what Postgres makes of a bytea that is put into JSON without encode.
var byteaText = regexp.MustCompile(`^\\x([0-9a-f]{2})*$`)

func (m *Message) readBody(field member) *Problem {
	switch {
	case m.Body != nil:
		return Problemf(CodeInvalid, "the envelope has both %s and %s: keep one", keyBody, keyBase64)
	case byteaText.MatchString(field.value):
		return Problemf(CodeInvalid, "%s is a bytea in hex: set %s to encode(bytes, 'base64')", field.key, keyBase64)
	case field.key == keyBody:
		m.Body = []byte(field.value)
		m.Exact = field.isString
		return nil
	}
	body, err := base64.StdEncoding.DecodeString(field.value) // it skips the line breaks that Postgres writes
	if err != nil || !field.isString {
		return Problemf(CodeInvalid, "%s isn't standard Base64 with padding: in SQL, write encode(bytes, 'base64')", keyBase64)
	}
	m.Body = body
	m.Exact = true
	return nil
}
