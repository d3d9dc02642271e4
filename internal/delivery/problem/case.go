// Package problem has the catalogue of what can be wrong, and the one description of a case of it.
//
// Checks, jobs and relays return Cases. The overview of package admin gathers them, and weir status, weir doctor, the
// console, the relay's log and the metric weir_problems all show that list. So a new check only has to return one.
//
// Cases are stored as JSON in weir.audits and weir.reports, where an upgrade finds those of an earlier release.
package problem

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Case is something that is wrong. Its texts are for people, with names and commands in back quotes.
type Case struct {
	// Code is that of its Kind.
	Code     string   `json:"code"`
	Severity Severity `json:"severity"`
	// Unbilled reports that usage is owed, and isn't billed until somebody acts.
	Unbilled bool `json:"unbilled,omitempty"`
	// UrgentAt is when a wait that doesn't page yet will. Only the overview sets it.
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

// Pages reports whether the case needs somebody now.
func (p Case) Pages() bool { return p.Severity == Page }

// Fails reports whether the case raises an alert, and fails weir doctor.
func (p Case) Fails() bool { return p.Severity.Exceeds(Warning) }

// Needy reports whether the case is more than a note.
func (p Case) Needy() bool { return p.Severity.Exceeds(Note) }

// Verdict returns the case's level in weir doctor and in weir_problems: fail, warn, note or ok.
func (p Case) Verdict() string {
	switch p.Severity {
	case Page, Ticket:
		return "fail"
	case Warning:
		return "warn"
	case Passing:
		return "ok"
	}
	return "note"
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

// encoded is a Case in JSON, with the fields that follow from its severity.
type encoded struct {
	fields
	Level  string `json:"level"` // "bad", "warn" or ""
	Urgent bool   `json:"urgent,omitempty"`
	Fails  bool   `json:"fails_doctor"`
}

// MarshalJSON implements json.Marshaler.
func (p Case) MarshalJSON() ([]byte, error) {
	e := encoded{fields: fields(p), Urgent: p.Pages(), Fails: p.Fails()}
	switch {
	case p.Pages(), p.Fails() && !p.Unbilled:
		e.Level = "bad"
	case p.Needy():
		e.Level = "warn"
	}
	return json.Marshal(e)
}

// UnmarshalJSON implements json.Unmarshaler. What an earlier release has stored has no severity, and may have only a kind
// and a level.
func (p *Case) UnmarshalJSON(text []byte) error {
	var e struct {
		encoded
		Kind string `json:"kind"`
	}
	err := json.Unmarshal(text, &e)
	*p = Case(e.fields)
	if p.Code == "" {
		p.Code = e.Kind
		e.Fails = e.Level == "bad"
	}
	switch {
	case p.Severity != "":
	case e.Urgent:
		p.Severity = Page
	case e.Fails:
		p.Severity = Ticket
	case e.Level != "":
		p.Severity = Warning
	default:
		p.Severity = Note
	}
	return err
}
