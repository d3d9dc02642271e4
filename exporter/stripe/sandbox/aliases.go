package sandbox

import (
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Meter is a billing meter. Only its EventName is required. It may have a Formula, a CustomerKey and a ValueKey, a Status
// and an EventTimeWindow, and exist only in one Account or Mode.
type Meter = metering.Meter

// The values of a Meter's Status, Formula and EventTimeWindow, besides the defaults.
const (
	StatusInactive = metering.StatusInactive
	FormulaCount   = metering.FormulaCount
	FormulaLast    = metering.FormulaLast
	WindowHour     = metering.WindowHour
	WindowDay      = metering.WindowDay
)

// Customer is a customer that events may be billed to. It has an ID, and may exist only in one Account or Mode.
type Customer = metering.Customer

// Seed has Meters and Customers to create.
type Seed = metering.Seed

// Mode says in which mode a Meter or a Customer exists. "" is both.
type Mode = metering.Mode

// The modes.
const (
	LiveMode = metering.LiveMode
	TestMode = metering.TestMode
)

// Behaviour has a switch for everything about which Stripe's documentation is silent or contradicts itself.
type Behaviour = metering.Behaviour

// Phase is when Stripe reports a problem with an event.
type Phase = metering.Phase

// The phases.
const (
	Sync  = metering.Sync  // it refuses the request
	Async = metering.Async // it accepts the event, and counts it in a later error report
)

// StreamDuplicates is what happens to an event of the stream whose identifier is taken.
type StreamDuplicates = metering.StreamDuplicates

// What the stream may do with a duplicate.
const (
	DropSilently     = metering.DropSilently
	ReportDuplicates = metering.ReportDuplicates
	BillDuplicates   = metering.BillDuplicates
)

// Invoicing has the rules by which the sandbox makes invoices.
type Invoicing = invoicing.Rules

// Readings has a switch for each way in which Stripe's documentation of invoices can be read.
type Readings = invoicing.Readings

// Scope is an Account in one of its modes: Live or test.
type Scope = metering.Scope

// Entry describes an Identifier in one Scope: how often it was Received and Billed, and the Meter, Customer, Value,
// Timestamp, Dimensions and Route of its newest accepted event.
type Entry = metering.Entry

// Route is the way by which an event has come.
type Route = metering.Route

// The routes.
const (
	RouteSingle = metering.RouteSingle
	RouteStream = metering.RouteStream
)

// Usage is the total of a Meter in one Scope, over all customers: the number of Events, and their Value.
type Usage = metering.Usage

// Totals add up all entries.
type Totals = metering.Totals
