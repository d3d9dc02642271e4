// Package compare reads what package verdict must know about some invoice lines: when their prices began, the items of
// the lane and of other lanes with its account, and what the windows of raw usage show. It writes nothing.
//
// comparison.run lists the steps. Each of those in judgeLines reads one thing, and hands it to a verdict.Sheet.
package compare
