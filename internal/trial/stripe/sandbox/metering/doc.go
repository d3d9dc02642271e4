// Package metering, for applications' tests, decides what customers are billed: which events a meter accepts, which
// identifiers are taken, and what the sums are. It is the state of package sandbox, without HTTP: time is an argument,
// and nothing waits. Tests read it through the sandbox:
//
//	entry, _ := s.Entry("order-1")
//	if entry.Billed != 1 {
//		t.Errorf("billed %d times", entry.Billed)
//	}
//
// Each account has one World for live mode and one for test mode. A World owns everything that exists there:
//
//	Submit ─► check ─► identifier taken? ─► accept ─► Entry, Usage, Summaries
//	             └─► Problem, now or later, in a Report
//
// # Invariants
//
//   - Note counts every event that arrives; Submit and Stream decide which of them are billed.
//   - An identifier is billed once in Rules.UniquenessWindow. Totals.BilledAgain counts exceptions.
//   - A World returns copies, or values that never change again.
package metering
