// Package problem has the catalogue of what can be wrong, and the one description of a case of it.
//
// Checks, jobs and relays return Cases. The overview of package admin gathers them, and weir status, weir doctor, the
// console, the relay's log and the metric weir_problems all show that list. So a new check only has to return one.
//
// Cases are stored as JSON in weir.audits and weir.reports, where an upgrade finds those of an earlier release.
package problem

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Level is how urgent something is.
type Level string

// The levels.
const (
	Passed Level = "ok"   // a check has found nothing wrong, which weir doctor says too
	Info   Level = ""     // it ends by itself, or is only worth knowing
	Warn   Level = "warn" // it waits for somebody
	Bad    Level = "bad"  // it is wrong, or gets worse
)

// Case is something that is wrong. Its texts are for people, with names and commands in back quotes.
type Case struct {
	// Code is that of its Kind.
	Code  string `json:"code"`
	Level Level  `json:"level"`
	// Broken reports that a bill is or will be wrong, or that items can't be sent.
	Broken bool `json:"-"`
	// Unbilled reports that usage is owed, and isn't billed until somebody acts.
	Unbilled bool `json:"unbilled,omitempty"`
	// Urgent reports that the problem is due now, since its alert pages. UrgentAt is when a wait that isn't urgent yet
	// will be. Only the overview sets them.
	Urgent   bool       `json:"urgent,omitempty"`
	UrgentAt *time.Time `json:"urgent_at,omitempty"`

	Text  string `json:"text"`
	Cause string `json:"cause,omitempty"` // the error behind it
	Fix   string `json:"fix"`

	Subject
	Amount string `json:"amount,omitempty"` // of Meter
	Item   int64  `json:"item,omitempty"`
	// Answer is the entry of usage.unbilled.free that would end the problem. The overview joins all that have one.
	Answer string `json:"answer,omitempty"`
	// Decisions are the parts that a person settles with an answer of its kind.
	Decisions []Decision `json:"decisions,omitempty"`

	Since *time.Time `json:"since,omitempty"`
	// By is when the invoice closes; with Resend, when the provider may forget an uncertain item.
	By     *time.Time `json:"by,omitempty"`
	Resend bool       `json:"resend,omitempty"`
}

// Subject is what a problem is about. If that is several tenants or customers, it names the first.
type Subject struct {
	Lane     string `json:"lane,omitempty"`
	Meter    string `json:"meter,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	Customer string `json:"customer,omitempty"`
}

// New returns a problem, which is Broken if its level is Bad.
func New(code string, level Level, fix, format string, args ...any) Case {
	text := sanitize.Line(fmt.Sprintf(format, args...))
	return Case{Code: code, Level: level, Broken: level == Bad, Text: text, Fix: sanitize.Line(fix)}
}

// In returns the problem as one of a lane.
func (p Case) In(lane string) Case {
	p.Lane = lane
	return p
}

// Whose returns the amount and the tenant, to end a sentence such as "That is".
func (p Case) Whose() string {
	words := "for tenant `" + p.Tenant + "`"
	if p.Amount != "" && p.Meter != "" {
		words = units.Thousands(p.Amount) + " `" + p.Meter + "` " + words
	}
	return sanitize.Line(words)
}

// MeterNames names meters, as in "meters `calls` and `tokens`".
func MeterNames(meters []string) string {
	if len(meters) == 1 {
		return "meter `" + meters[0] + "`"
	}
	last := len(meters) - 1
	return "meters `" + strings.Join(meters[:last], "`, `") + "` and `" + meters[last] + "`"
}

// Family returns the first part of the code.
func (p Case) Family() string {
	kind, _, _ := strings.Cut(p.Code, ".")
	return kind
}

// Name returns the second part of the code.
func (p Case) Name() string { return strings.TrimPrefix(p.Code, p.Family()+".") }

// Fails reports whether the problem fails weir doctor.
func (p Case) Fails() bool { return p.Broken || p.Unbilled }

// Verdict returns the problem's level in weir doctor and in weir_problems: fail, warn, note or ok.
func (p Case) Verdict() string {
	switch {
	case p.Fails():
		return "fail"
	case p.Level == Info:
		return "note"
	case p.Level == Passed:
		return "ok"
	}
	return "warn"
}

// More returns the cause and the fix in one line.
func (p Case) More() string {
	if p.Cause == "" {
		return p.Fix
	}
	return p.Cause + " → " + p.Fix
}

// fields is a Case without its methods.
type fields Case

// encoded is a Case in JSON.
type encoded struct {
	fields
	Severity Severity `json:"severity"`
	Fails    bool     `json:"fails_doctor"`
}

// MarshalJSON implements json.Marshaler.
func (p Case) MarshalJSON() ([]byte, error) {
	return json.Marshal(encoded{fields: fields(p), Severity: p.Severity(), Fails: p.Fails()})
}

// UnmarshalJSON implements json.Unmarshaler. What an earlier release has stored may have only a kind and a level.
func (p *Case) UnmarshalJSON(text []byte) error {
	var e struct {
		encoded
		Kind string `json:"kind"`
	}
	err := json.Unmarshal(text, &e)
	*p = Case(e.fields)
	p.Broken = e.Fails
	if p.Code == "" {
		p.Code = e.Kind
		p.Broken = p.Level == Bad
	}
	return err
}
