package stripe

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/internal/providers/stripe/account"
	"github.com/weir-relay/weir/internal/providers/stripe/evidence"
)

// Deprecated: use the types of packages payload and account.
type (
	Feature     = payload.Feature
	Format      = payload.Format
	Mapping     = payload.Mapping
	MeterConfig = payload.MeterConfig
	Mode        = payload.Mode
	Finding     = account.Issue
	Meter       = account.Meter
	Severity    = account.Severity
)

// Deprecated: use the constants of packages payload, account and evidence.
const (
	Decimal         = payload.Decimal
	Integer         = payload.Integer
	Live            = payload.Live
	Test            = payload.Test
	Broken          = account.Error
	Suspect         = account.Warning
	ErrorReportType = evidence.ErrorReportType
	NoMeterType     = evidence.NoMeterType
)

// Deprecated: use evidence.ErrBadSignature.
var ErrUnsigned = evidence.ErrBadSignature

// Deprecated: use Account().Meters.
func (e *Exporter) Meters(ctx context.Context) ([]Meter, error) { return e.Account().Meters(ctx) }

// Deprecated: use Account().Inspect.
func (e *Exporter) Inspect(ctx context.Context) ([]Finding, error) { return e.Account().Inspect(ctx) }

// Deprecated: use Account().Watch.
func (e *Exporter) Watch(ctx context.Context, report func([]Finding, error)) {
	e.Account().Watch(ctx, report)
}

// Deprecated: use evidence.Records.
type Books struct{ *evidence.Records }

// Deprecated: use Records.
func (e *Exporter) Books() Books { return Books{e.Records()} }

// Deprecated: use Summaries.
func (b Books) Read(ctx context.Context, r reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	return b.Summaries(ctx, r)
}

// Deprecated: use evidence.ThinEvent.
type Notice struct {
	ID   string
	Type string
	Live bool
}

// Deprecated: use evidence.ThinEvent.IsReport.
func (n Notice) Reports() bool { return evidence.ThinEvent{Type: n.Type}.IsReport() }

// Deprecated: use evidence.ParseEvent.
func (e *Exporter) ReadNotice(body []byte, signature, secret string) (Notice, error) {
	thin, err := evidence.ParseEvent(body, signature, secret)
	return Notice{thin.ID, thin.Type, thin.Live}, err
}

// Deprecated: use evidence.ErrorReport.
type ErrorReport struct {
	ID       string
	Type     string
	Live     bool
	Meter    string
	From, To time.Time
	Summary  string
	Errors   []ReportedError
}

// Deprecated: use evidence.FailureGroup.
type ReportedError struct {
	Code    string
	Message string
	Count   int64
	Named   [][32]byte
	Foreign int
}

func deprecatedReport(r *evidence.ErrorReport) *ErrorReport {
	report := &ErrorReport{ID: r.ID, Type: r.Type, Live: r.Live, Meter: r.Meter, From: r.From, To: r.To, Summary: r.Summary}
	for _, g := range r.Errors {
		report.Errors = append(report.Errors, ReportedError{g.Code, g.Message, g.Count, g.Identities, g.Unnamed})
	}
	return report
}

// Deprecated: use Records().ErrorReport.
func (e *Exporter) ErrorReport(ctx context.Context, id string) (*ErrorReport, error) {
	report, err := e.Records().ErrorReport(ctx, id)
	if err != nil {
		return nil, err
	}
	return deprecatedReport(report), nil
}

// ErrorReports calls do with up to so many pages of a meter's error reports, until do returns false. It returns how many
// pages it has read.
//
// Deprecated: use Records().ErrorReports.
func (e *Exporter) ErrorReports(ctx context.Context, meter string, pages int, do func([]*ErrorReport) (more bool, err error)) (read int, err error) {
	for page := ""; read < pages; {
		read++
		var found []*evidence.ErrorReport
		if found, page, err = e.Records().ErrorReports(ctx, meter, page); err != nil {
			return read, err
		}
		var reports []*ErrorReport
		for _, r := range found {
			reports = append(reports, deprecatedReport(r))
		}
		if more, err := do(reports); err != nil || !more || page == "" {
			return read, err
		}
	}
	return read, nil
}
