package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/engine/count/internal/cutover"
	"github.com/weir-relay/weir/internal/engine/count/internal/databases"
	"github.com/weir-relay/weir/internal/engine/count/internal/divide"
	"github.com/weir-relay/weir/internal/engine/count/internal/pass"
	"github.com/weir-relay/weir/internal/engine/count/internal/report"
	"github.com/weir-relay/weir/internal/engine/count/internal/store"
	"github.com/weir-relay/weir/machine"
)

// This file gives the names of the internal packages to the rest of weir. Each is described where it is defined.

// The types of package store.
type (
	CopiedError = store.CopiedError
	DB          = store.DB
	Queryer     = store.Queryer
)

// The constants of package store.
const (
	Own  = store.Own
	Kind = store.Kind
)

// ErrBusy is [store.ErrBusy].
var ErrBusy = store.ErrBusy

// ReadSources calls [store.ReadSources].
func ReadSources(ctx context.Context, db Queryer) ([]string, error) {
	return store.ReadSources(ctx, db)
}

// The types of package pass.
type (
	Cutter = pass.Cutter
	Cut    = pass.Cut
)

// ErrUncounted is [pass.ErrUncounted].
var ErrUncounted = pass.ErrUncounted

// Flush calls [pass.Flush].
func Flush(ctx context.Context, db Queryer, tenant string, patience time.Duration) (held int, err error) {
	return pass.Flush(ctx, db, tenant, patience)
}

// RequestFlushes calls [pass.RequestFlushes].
func RequestFlushes(ctx context.Context, db machine.DB) error {
	return pass.RequestFlushes(ctx, db)
}

// Recount calls [divide.Recount].
func Recount(ctx context.Context, db DB, ignored time.Duration) error {
	return divide.Recount(ctx, db, ignored)
}

// The types of package databases.
type (
	Listed   = databases.Listed
	Name     = databases.Name
	Split    = databases.Split
	Level    = databases.Level
	Move     = databases.Move
	Carried  = databases.Carried
	Cargo    = databases.Cargo
	Handover = databases.Handover
	Rename   = databases.Rename
	Renamed  = databases.Renamed
	Lost     = databases.Lost
	Spread   = databases.Spread
)

// Check calls [databases.Check].
func Check(ctx context.Context, all []Listed, patience time.Duration) error {
	return databases.Check(ctx, all, patience)
}

// Unchecked calls [databases.Unchecked].
func Unchecked(ctx context.Context, db DB) (waits bool, err error) {
	return databases.Unchecked(ctx, db)
}

// ReadName calls [databases.ReadName].
func ReadName(ctx context.Context, db Queryer) (n Name, err error) {
	return databases.ReadName(ctx, db)
}

// ReadSplit calls [databases.ReadSplit].
func ReadSplit(ctx context.Context, db Queryer, limit int) ([]Split, error) {
	return databases.ReadSplit(ctx, db, limit)
}

// ReadLevels calls [databases.ReadLevels].
func ReadLevels(ctx context.Context, db Queryer) ([]Level, error) {
	return databases.ReadLevels(ctx, db)
}

// The types of package cutover.
type (
	Route    = cutover.Route
	Cutover  = cutover.Cutover
	Schedule = cutover.Schedule
	Shadow   = cutover.Shadow
	Effect   = cutover.Effect
	Overdue  = cutover.Overdue
	Parted   = cutover.Parted
	Divided  = cutover.Divided
)

// ErrRescheduled is [cutover.ErrRescheduled].
var ErrRescheduled = cutover.ErrRescheduled

// ReadSchedules calls [cutover.ReadSchedules].
func ReadSchedules(ctx context.Context, db Queryer) ([]Schedule, error) {
	return cutover.ReadSchedules(ctx, db)
}

// ReadShadows calls [cutover.ReadShadows].
func ReadShadows(ctx context.Context, db Queryer) (all []Shadow, err error) {
	return cutover.ReadShadows(ctx, db)
}

// Newest calls [cutover.Newest].
func Newest(all []Schedule) Schedule {
	return cutover.Newest(all)
}

// Fellows calls [cutover.Fellows].
func Fellows(ctx context.Context, db Queryer, lane string, tenants []string) ([]string, error) {
	return cutover.Fellows(ctx, db, lane, tenants)
}

// Now calls [cutover.Now].
func Now(ctx context.Context, db Queryer) (now time.Time, err error) {
	return cutover.Now(ctx, db)
}

// ReadOverdue calls [cutover.ReadOverdue].
func ReadOverdue(ctx context.Context, db Queryer, within time.Duration, limit int) ([]Overdue, error) {
	return cutover.ReadOverdue(ctx, db, within, limit)
}

// Strangers calls [cutover.Strangers].
func Strangers(ctx context.Context, db Queryer, tenants []string) ([]string, error) {
	return cutover.Strangers(ctx, db, tenants)
}

// ReadParted calls [cutover.ReadParted].
func ReadParted(ctx context.Context, db Queryer, within time.Duration, limit int) ([]Parted, error) {
	return cutover.ReadParted(ctx, db, within, limit)
}

// The types of package report.
type (
	Audit          = report.Audit
	StrayCustomer  = report.StrayCustomer
	Doubt          = report.Doubt
	Explanation    = report.Explanation
	Row            = report.Row
	Progress       = report.Progress
	SourceProgress = report.SourceProgress
	Waiting        = report.Waiting
	Series         = report.Series
	Filter         = report.Filter
	Threshold      = report.Threshold
	Unjudged       = report.Unjudged
	Warning        = report.Warning
)

// The constants of package report.
const (
	MendDrift = report.MendDrift
)

// ErrNoWindow is [report.ErrNoWindow].
var ErrNoWindow = report.ErrNoWindow

// ReadAudit calls [report.ReadAudit].
func ReadAudit(ctx context.Context, db interface {
	DB
	Queryer
}) ([]Audit, error) {
	return report.ReadAudit(ctx, db)
}

// ReadStrayCustomers calls [report.ReadStrayCustomers].
func ReadStrayCustomers(ctx context.Context, db Queryer, billing, configured []string) ([]StrayCustomer, error) {
	return report.ReadStrayCustomers(ctx, db, billing, configured)
}

// ReadDoubts calls [report.ReadDoubts].
func ReadDoubts(ctx context.Context, db Queryer) ([]Doubt, error) {
	return report.ReadDoubts(ctx, db)
}

// Explain calls [report.Explain].
func Explain(ctx context.Context, db Queryer, item int64, limit int) (e Explanation, err error) {
	return report.Explain(ctx, db, item, limit)
}

// PeriodEnds calls [report.PeriodEnds].
func PeriodEnds(ctx context.Context, db machine.DB, tenants []string, times []time.Time) ([]time.Time, error) {
	return report.PeriodEnds(ctx, db, tenants, times)
}

// ReadProgress calls [report.ReadProgress].
func ReadProgress(ctx context.Context, db Queryer) (p Progress, err error) {
	return report.ReadProgress(ctx, db)
}

// ReadSeries calls [report.ReadSeries].
func ReadSeries(ctx context.Context, db Queryer, f Filter, limit int) ([]Series, error) {
	return report.ReadSeries(ctx, db, f, limit)
}

// KnowsTenant calls [report.KnowsTenant].
func KnowsTenant(ctx context.Context, db Queryer, tenant string) (known bool, err error) {
	return report.KnowsTenant(ctx, db, tenant)
}

// ReadThresholds calls [report.ReadThresholds].
func ReadThresholds(ctx context.Context, db Queryer) ([]Threshold, error) {
	return report.ReadThresholds(ctx, db)
}

// ReadUnjudged calls [report.ReadUnjudged].
func ReadUnjudged(ctx context.Context, db Queryer) ([]Unjudged, error) {
	return report.ReadUnjudged(ctx, db)
}

// ReadWarnings calls [report.ReadWarnings].
func ReadWarnings(ctx context.Context, db Queryer) ([]Warning, error) {
	return report.ReadWarnings(ctx, db)
}
