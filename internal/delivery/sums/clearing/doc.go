// Package clearing asks the provider's sums about old pending items (machine.Age) before they are sent: the provider may
// have forgotten their identifiers, and would then count a repeat. It works whether or not rounds run.
//
// Clearer.Clear (clear.go) finds the hours with old items (backlog.go), and asks about those of the nearest invoice first
// (requests.go). It reads weir's rows after that, and lets proof.OldHour.Judge decide each hour (decisions.go). Items that
// the sums lack become due, and those that the sums contain or can't decide become uncertain. Items that have only
// lost their routes need nobody: divide.go chooses those to send, and the others are credited.
//
// If the provider doesn't respond, the items stay pending. retries.go has what one call remembers for the next.
package clearing
