package sandbox

import (
	"github.com/weir-relay/weir/internal/providers/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/providers/stripe/sandbox/ledger"
)

// These types are those of package ledger, so that most tests need only one import.
type (
	Meter            = ledger.Meter
	Customer         = ledger.Customer
	Seed             = ledger.Seed
	Behaviour        = ledger.Behaviour
	StreamDuplicates = ledger.StreamDuplicates
	Entry            = ledger.Entry
	Route            = ledger.Route
	Totals           = ledger.Totals
	Usage            = ledger.Usage
)

// These types are those of package invoicing.
type (
	Invoicing = invoicing.Rules
	Readings  = invoicing.Readings
)

// See package ledger.
const (
	LiveMode = ledger.LiveMode
	TestMode = ledger.TestMode

	StatusInactive = ledger.StatusInactive
	FormulaCount   = ledger.FormulaCount
	FormulaLast    = ledger.FormulaLast
	WindowHour     = ledger.WindowHour
	WindowDay      = ledger.WindowDay

	Sync             = ledger.Sync
	Async            = ledger.Async
	DropSilently     = ledger.DropSilently
	ReportDuplicates = ledger.ReportDuplicates
	BillDuplicates   = ledger.BillDuplicates

	RouteSingle = ledger.RouteSingle
	RouteStream = ledger.RouteStream
)
