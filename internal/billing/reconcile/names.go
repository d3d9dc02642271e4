package reconcile

import (
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/customers"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/repair"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// The packages in internal, and those below package sums, declare and explain these.

// What a Reconciler is made of.
type (
	Config   = lane.Config
	DB       = lane.DB
	Database = lane.Database
	Metrics  = lane.Metrics
)

// What an exporter implements, so that its provider's records can be compared.
type (
	Records        = lane.Records
	Meter          = lane.Meter
	SummaryRequest = lane.SummaryRequest

	// Records may have these abilities too.
	Finder = lane.Finder
	Found  = lane.Found
	Pinger = lane.Pinger
)

// What comparisons find.
type (
	Key        = lane.Key
	Status     = proof.Status
	Verdict    = proof.Verdict
	Comparison = compare.Comparison
	Candidate  = compare.Candidate
	Proven     = compare.Proven
	Shortfall  = repair.Shortfall
	Reporters  = reporters.Reporters
	SeriesSums = reporters.SeriesSums
	HourSums   = reporters.HourSums
)

// The statuses of a Comparison.
const (
	Agrees    = proof.Agrees
	Differs   = proof.Differs
	InFlight  = proof.InFlight
	Unclear   = proof.Unclear
	Forgotten = proof.Forgotten
)

// The verdicts about an uncertain item.
const (
	Counted    = proof.Counted
	NotCounted = proof.NotCounted
	CannotTell = proof.CannotTell
	Reported   = proof.Reported
)

// The most that a request covers, and the texts by which callers know a finding.
const (
	MaxHours        = lane.MaxHours
	ByPeriod        = reporters.ByPeriod
	UnknownCustomer = customers.UnknownCustomer
	ByLookup        = customers.ByLookup
)

// Test for these with errors.Is.
var (
	ErrUnknown     = lane.ErrUnknown
	ErrDenied      = lane.ErrDenied
	ErrNotCompared = lane.ErrNotCompared
)
