package sandbox

import (
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/providers/stripe/sandbox/ledger"
)

// Deprecated: use the types of packages fault and ledger.
type (
	Action = fault.Action
	Kind   = fault.Kind
	Match  = fault.Match
	Rule   = fault.Rule
	When   = fault.When
	Mode   = ledger.Mode
	Phase  = ledger.Phase
)

// Deprecated: use the constants of packages fault and ledger.
const (
	After            = fault.After
	Before           = fault.Before
	FaultConflict    = fault.Conflict
	FaultDelay       = fault.Delay
	FaultEmpty       = fault.Empty
	FaultFail        = fault.Fail
	FaultHang        = fault.Hang
	FaultLockTimeout = fault.LockTimeout
	FaultRateLimit   = fault.RateLimit
	FaultRefuse      = fault.Refuse
	FaultReset       = fault.Reset
	FaultStatus      = fault.Status
	FaultTruncate    = fault.Truncate
	AnyMode          = ledger.AnyMode
	FormulaSum       = ledger.FormulaSum
	StatusActive     = ledger.StatusActive
)
