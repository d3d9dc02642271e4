// Package fault, for applications' tests, has the rules that say which requests to a sandbox go wrong, and how.
//
//	sandbox.AddFault(fault.Rule{
//		Match:  fault.Match{Customer: "cus_*", First: 2},
//		Action: fault.Action{Kind: fault.Reset, When: fault.After},
//	})
//
// All rules that match a request apply: delays add up, and of the other actions the first one wins.
package fault
