// Package fault, for applications' tests, decides which requests to a sandbox go wrong, and how. It is pure: a Set of
// rules turns a Request into a Plan, which package sandbox applies to the connection.
//
//	sandbox.AddFault(fault.Rule{
//		Match:  fault.Match{Customer: "cus_*", First: 2},
//		Action: fault.Action{Kind: fault.Reset, When: fault.After},
//	})
//
// All rules that match a request apply: delays add up, and of the other actions the first one wins.
package fault
