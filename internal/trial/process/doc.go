// Package process runs `weir run` as a separate process, and observes it from outside: its status over HTTP, and its
// costs through /proc. The demo and the benchmarks use it, so that they show the program that people run.
//
//	Start ──> AwaitStreaming ──> … ──> Stop (in order) or Kill (like a crash)
//
// The process that starts a Relay must also end it. The relay inherits no environment, so that no setting outside
// reaches a private relay.
package process
