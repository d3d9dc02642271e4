package sqs

import (
	"bytes"
	"regexp"
	"unicode/utf8"

	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// How the attributes of a message are shared out.
const (
	maxAttributes  = 10
	weirAttributes = 2 // weir-identifier and traceparent, whose place is kept, so that tracing decides nothing
	itemAttributes = 4 // weir-tenant, weir-kind, weir-subject and weir-mode
)

// messages returns what makes the lane's messages.
func (s *Settings) messages() envelope.Lane {
	limits := envelope.Rules{
		Destination: "SQS",
		Reserved:    []string{"aws.*", "amazon.*"},
		MaxHeaders:  maxAttributes - weirAttributes,
		Flaw:        attributeFlaw,
	}
	if !s.OmitItemAttributes {
		limits.MaxHeaders -= itemAttributes
		limits.MoreHeaders = "remove some, or set omit_item_attributes for 4 more"
	}
	return envelope.Lane{Settings: s.MessageSettings, Rules: limits}
}

var attributeName = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

// attributeFlaw returns why a header can't be an attribute, or "".
func attributeFlaw(h envelope.Header) string {
	switch {
	case !attributeName.MatchString(h.Name):
		return "has a name that SQS refuses: use letters, digits, '-' and '_', with single dots between words"
	case h.Value == "":
		return "is empty, which SQS refuses: give it a value or leave it out"
	}
	return ""
}

// content returns the body and the headers of an item's message, or why SQS can't carry them.
func (s *Settings) content(item *machine.Item) (envelope.Message, *envelope.Problem) {
	m, problem := s.messages().Message(item)
	switch {
	case problem != nil || !m.Exact:
		return m, problem
	case len(m.Body) == 0:
		return m, envelope.Problemf(envelope.CodeBodyUnsupported, "SQS takes no empty body: send at least one character")
	case !utf8.Valid(m.Body) || bytes.ContainsFunc(m.Body, forbidden):
		return m, envelope.Problemf(envelope.CodeBodyUnsupported,
			"SQS takes only UTF-8 text without control characters: put Base64 into weir_body, and let the consumer decode it")
	}
	return m, nil
}
