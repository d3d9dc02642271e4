package envelope

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/machine"
)

// Lane makes the messages of one lane.
type Lane struct {
	Settings exporter.MessageSettings
	Rules    Rules
}

// Validate adds what is wrong with the lane's headers. The secret ones are also checked whenever their file changes.
func (l Lane) Validate(wrong *setting.Problems) {
	plain, err := l.appendLines(nil, l.Settings.Headers)
	wrong.Check(err == nil, "headers", "%v", err)
	wrong.Check(index(plain, "authorization") < 0, "headers", "has the header Authorization, "+
		"but weir doesn't hide this setting in its output: move the header to secret_headers")
	err = l.Settings.SecretHeaders.Require(func(text string) error {
		_, err := l.appendLines(slices.Clone(plain), text)
		return err
	})
	wrong.Check(err == nil, "secret_headers", "%v", err)
}

// appendLines adds the headers of a setting. Its errors name a header by its line, since even the name may be a secret.
func (l Lane) appendLines(headers []Header, text string) ([]Header, error) {
	number := 0
	for line := range strings.Lines(text) {
		number++
		if strings.TrimSpace(line) == "" {
			continue
		}
		name, value, _ := strings.Cut(line, ":")
		h := Header{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)}
		if h.Value == "" {
			return nil, fmt.Errorf("its line %d is not a header: write Name: value", number)
		}
		if problem := l.Rules.check(h); problem != nil {
			return nil, fmt.Errorf("the header in its line %d %s", number, problem.Detail)
		}
		if index(headers, h.Name) >= 0 {
			return nil, fmt.Errorf("the lane already has the header in its line %d: keep one", number)
		}
		headers = append(headers, h)
	}
	return headers, l.Rules.checkLimits(headers)
}

// Message returns the message of an item, or why it can't be sent.
func (l Lane) Message(item *machine.Item) (Message, *Problem) {
	fixed, err := l.appendLines(nil, l.Settings.Headers)
	if err == nil {
		fixed, err = l.appendLines(fixed, l.Settings.SecretHeaders.Reveal())
	}
	if err != nil {
		return Message{}, Problemf(codeSettings, "correct headers or secret_headers: %v", err)
	}
	m, problem := read(item.Payload)
	if !l.Settings.Envelopes {
		if m.Enveloped {
			return Message{}, Problemf(CodeOff, "the payload is an envelope (a body with headers), "+
				"which this lane doesn't allow: set envelopes: true for the lane")
		}
		return Message{Body: item.Payload, Headers: fixed}, nil // also if it only resembles an envelope
	}
	if problem != nil {
		return Message{}, problem
	}
	if index(m.Headers, ContentType) >= 0 { // the lane's content type is only a default
		fixed = slices.DeleteFunc(fixed, func(h Header) bool { return h.Is(ContentType) })
	}
	if problem := l.checkHeaders(m.Headers, fixed); problem != nil {
		return Message{}, problem
	}
	m.Headers = append(m.Headers, fixed...)
	if err := l.Rules.checkLimits(m.Headers); err != nil {
		return Message{}, Problemf(CodeHeadersTooLarge, "%v", err)
	}
	return m, nil
}

// checkHeaders checks the headers of an envelope.
func (l Lane) checkHeaders(own, fixed []Header) *Problem {
	seen := map[string]bool{}
	for _, h := range own {
		name := strings.ToLower(h.Name)
		switch problem := l.Rules.check(h); {
		case problem != nil:
			return Problemf(problem.Code, "the header %.60q %s", h.Name, problem.Detail)
		case index(fixed, name) >= 0 || matches(name, l.Rules.LaneOnly...):
			return Problemf(CodeHeaderReserved, "only the lane's settings may set the header %.60q: leave it out", h.Name)
		case seen[name]:
			return Problemf(CodeHeaderInvalid, "the header %.60q is given twice, perhaps once in capitals: keep one", h.Name)
		}
		seen[name] = true
	}
	return nil
}

// Scope adds to an exporter's scope whether it sends envelopes. While relays differ in that, they leave an envelope to one
// that does.
func (l Lane) Scope(s machine.Scope) machine.Scope {
	if l.Settings.Envelopes {
		s.Rules += "e"
	}
	return s
}

// Secrets returns the values of the secret headers of m, which a destination's response may quote. The file with them may
// have changed since m was made, so the values are taken from m.
func (l Lane) Secrets(m *Message) []string {
	var secrets []string
	for line := range strings.Lines(l.Settings.SecretHeaders.Reveal()) {
		name, _, _ := strings.Cut(line, ":")
		if i := index(m.Headers, strings.TrimSpace(name)); i >= 0 {
			value := m.Headers[i].Value
			secrets = append(secrets, value)
			secrets = append(secrets, strings.Fields(value)...) // a credential without its scheme
		}
	}
	return secrets
}
