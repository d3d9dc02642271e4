package envelope

import (
	"fmt"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// The codes of messages that can't be sent.
const (
	CodeOff             = "envelopes_off"
	CodeInvalid         = "envelope_invalid"
	CodeHeaderInvalid   = "header_invalid"
	CodeHeaderReserved  = "header_reserved"
	CodeHeadersTooLarge = "headers_too_large"
	CodeBodyUnsupported = "body_unsupported"
	CodeTooLarge        = "too_large"
	codeSettings        = "settings"
)

// Codes returns those codes and others, for exporter.Coded.
func Codes(others ...string) []string {
	return append(others, CodeOff, CodeInvalid, CodeHeaderInvalid, CodeHeaderReserved, CodeHeadersTooLarge,
		CodeBodyUnsupported, CodeTooLarge, codeSettings)
}

// Problem says why a message can't be sent, and what to do.
type Problem struct{ Code, Detail string }

// Problemf returns a Problem.
func Problemf(code, format string, args ...any) *Problem {
	return &Problem{Code: code, Detail: fmt.Sprintf(format, args...)}
}

// Outcome returns the outcome of an item that wasn't sent because of the problem.
func (p *Problem) Outcome(item *machine.Item) exporter.Outcome {
	o := exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: p.Code, Detail: p.Detail}
	o.Mendable = p.Code == CodeOff
	switch {
	case p.Code == codeSettings: // no item is at fault, so the lane pauses
		o.Kind = exporter.Retry
		o.Health = exporter.Unauthorized
		o.Cost = machine.Unsent
	case !item.FirstAttempt:
		o.Kind = exporter.Uncertain
		o.Detail = "an earlier attempt may have arrived, and this one failed: " + p.Detail
	}
	o.Detail = sanitize.Detail(o.Detail)
	return o
}
