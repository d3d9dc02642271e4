package stripe

import (
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
)

// Mapping says which meter gets the usage of a feature. It has a Version, further AcceptedVersions, and the Features by
// name. docs/reference/settings.md explains these fields and those of Feature, under a lane's stripe.mapping.
type Mapping = payload.Mapping

// Feature is an entry of a Mapping: the Meter with its CustomerKey and ValueKey, the Format of values, the Dimensions
// that are sent, and optionally an Account, a Mode and the time of a Cutover.
type Feature = payload.Feature

// MeterConfig has the CustomerKey and the ValueKey of a meter's payloads.
type MeterConfig = payload.MeterConfig

// MeterUse says how raw usage is sent to a meter: its Name in usage.meters, its Aggregate, and Stripe's Event name.
type MeterUse = account.Use

// Event is a meter event as it is sent.
type Event = payload.Event

// Usage is what an Event bills.
type Usage = payload.Usage

// Cancel names the event that an Event cancels.
type Cancel = payload.Cancel

// Format says which kind of number a feature's values must be.
type Format = payload.Format

// The formats.
const (
	Integer = payload.Integer
	Decimal = payload.Decimal
)

// Mode is Stripe's live mode or test mode. API keys and items each have one.
type Mode = payload.Mode

// The modes.
const (
	Live = payload.Live
	Test = payload.Test
)
