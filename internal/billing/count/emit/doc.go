// Package emit decides what a window that is due bills, to whom and with which timestamp, and enqueues that item. It runs
// within the transaction of a pass. emit.go has its steps.
package emit
