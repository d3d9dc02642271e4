package admin

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Remedy is one of the steps that a reason advises, for a button.
type Remedy struct {
	Act string // the name of an action
	As  string // for recover, the state that it gives the items; "" leaves that to evidence
	// Field is what a person corrects with replace: a key of the payload, FieldMode or FieldPayload. It is "" for an
	// action that needs no value.
	Field string
	// Preset is the JSON with which FieldPayload begins, or "".
	Preset string
}

// The fields of a Remedy that are no key of the payload.
const (
	FieldMode    = "mode"
	FieldPayload = "payload" // any keys, as a JSON object
)

// Remedies returns a remedy for each command that weir queue prints for the reason, and for its Act.
func (r Reason) Remedies() (all []Remedy) {
	for _, a := range r.answers {
		all = append(all, a.remedy())
	}
	if !slices.ContainsFunc(all, func(m Remedy) bool { return m.Act == r.Act }) {
		all = append(all, Remedy{Act: r.Act})
	}
	return all
}

// ellipsis stands in an answer's flags for what a person fills in.
const ellipsis = "…"

// remedy reads the answer's flags.
func (a answer) remedy() Remedy {
	m := Remedy{Act: a.act}
	flag, value, _ := strings.Cut(a.flags, " ")
	value = strings.Trim(value, "'")
	switch flag {
	case "--as":
		m.As = value
	case "--mode":
		m.Field = FieldMode
	case "--payload":
		m.Field = FieldPayload
		var keys map[string]any
		if json.Unmarshal([]byte(value), &keys) == nil {
			m.Preset = value
		}
		for key, asked := range keys {
			if asked == ellipsis {
				return Remedy{Act: a.act, Field: key}
			}
		}
	}
	return m
}

// CorrectionOf returns the correction that gives the Field of a Remedy a value.
func CorrectionOf(field, value string) Correction {
	switch field {
	case FieldMode:
		return Correction{Mode: value}
	case FieldPayload:
		return Correction{Payload: value}
	}
	change, _ := json.Marshal(map[string]string{field: value}) // a map of texts: it can't fail
	return Correction{Payload: string(change)}
}

// Cases returns a case for each group, in their order. Unlike the overview's problems, none sums up several groups.
func (w *Waiting) Cases() (all []problem.Case) {
	kind := delivery.Queued
	for _, g := range w.Groups {
		all = append(all, g.problem(kind).As(queueSeverity([]Group{g})))
		kind = delivery.AlsoQueued
	}
	return all
}
