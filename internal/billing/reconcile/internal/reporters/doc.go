// Package reporters compares the provider's sums with weir's while billing passes from another job to weir (weir.cutovers).
// In shadow mode it shows whether both count the same. After the cutover it notices if the other job still reports.
//
// series.go reads which series have cutovers, and who bills each hour. reporters.go compares one series, for a person or
// for a round. watch.go has each round compare a sample, and keeps the results for weir doctor.
package reporters
