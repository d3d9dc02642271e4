package metering

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Report is an error report of the sandbox: the events of a meter that were refused after they had been accepted.
type Report struct {
	ID       string
	Meter    string // its id; "" if it doesn't exist
	Start    time.Time
	End      time.Time
	Total    int
	Problems []ReportedProblem // in order of first occurrence

	meter *Meter
}

// The codes of refused events. Most appear only in error reports and in v2 responses; v1 responses rarely have a code.
const (
	CodeArchivedMeter    = "archived_meter"
	CodeNoMeter          = "no_meter"
	CodeCustomerNotFound = "meter_event_customer_not_found"
	CodeNoCustomer       = "meter_event_no_customer_defined"
	CodeNoValue          = "meter_event_value_not_found"
	CodeInvalidValue     = "meter_event_invalid_value"
	CodeTooManyDigits    = "meter_event_value_too_many_digits"
	CodeDimensions       = "meter_event_dimension_count_too_high"
	CodeTooOld           = "timestamp_too_far_in_past"
	CodeTooNew           = "timestamp_in_future"
	CodeDuplicate        = "duplicate_meter_event"
)

// CodeMissing is the code for an id that doesn't exist.
const CodeMissing = "resource_missing"

// Problem is the reason for a refusal.
type Problem struct{ Code, Message, Param string }

func refuse(param, format string, args ...any) *Problem {
	return &Problem{"", fmt.Sprintf(format, args...), param}
}

// Missing returns the Problem of an id that doesn't exist.
func Missing(object, id, param string) *Problem {
	return &Problem{CodeMissing, fmt.Sprintf("No such %s: '%s'", object, id), param}
}

// ReportedProblem is one kind of problem in a report, in Stripe's JSON.
type ReportedProblem struct {
	Code    string   `json:"code"`
	Count   int      `json:"error_count"`
	Samples []Sample `json:"sample_errors"`
}

// Sample is an event that a report names.
type Sample struct {
	Message string `json:"error_message"`
	Request struct {
		Identifier string `json:"identifier"`
	} `json:"request"`
}

// report adds a refused event to its meter's open report.
func (w *World) report(m *Meter, identifier string, p Problem, now time.Time) {
	i := slices.IndexFunc(w.open, func(r *Report) bool { return r.meter == m })
	if i < 0 {
		i = len(w.open)
		w.open = append(w.open, &Report{Meter: m.ID, Start: now, meter: m})
	}
	r := w.open[i]
	r.Total++
	i = slices.IndexFunc(r.Problems, func(k ReportedProblem) bool { return k.Code == p.Code })
	if i < 0 {
		i = len(r.Problems)
		r.Problems = append(r.Problems, ReportedProblem{Code: p.Code})
	}
	kind := &r.Problems[i]
	kind.Count++
	if len(kind.Samples) < w.ReportSamples {
		s := Sample{Message: p.Message}
		s.Request.Identifier = strings.Clone(identifier)
		kind.Samples = append(kind.Samples, s)
	}
}

// CloseReports closes and returns the reports that were open for Rules.ReportInterval, or all if force is true.
func (w *World) CloseReports(now time.Time, force bool) []*Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	var closed []*Report
	w.open = slices.DeleteFunc(w.open, func(r *Report) bool {
		if !force && now.Sub(r.Start) < w.ReportInterval {
			return false
		}
		r.ID, r.End = w.Prefix("evt")+rand.Text(), now
		closed = append(closed, r)
		return true
	})
	w.reports = append(w.reports, closed...)
	return closed
}

// reportLife is how long reports can be fetched.
const reportLife = 30 * 24 * time.Hour

// Reports returns the closed reports of the last 30 days, latest first.
func (w *World) Reports(now time.Time) []*Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	var found []*Report
	for _, r := range slices.Backward(w.reports) {
		if now.Sub(r.End) < reportLife {
			found = append(found, r)
		}
	}
	return found
}
