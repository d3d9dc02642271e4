// Package bench has the benchmarks for weir's developers, on the rig of package measure. The program in folder cmd runs them.
//
// Figures depend on the machine, so none stands alone. Each measurement has a reference, the least that could do the
// job, measured in the same run, in turns with weir:
//
//	enqueue   plain    the same statement on a plain outbox table, with two unique indexes and a partial one
//	latency   floor    package floor: a bare pgoutput read, one claim on a bare table, one POST
//	          INSERT   the time of a bulk: the application's beside the items, or a backlog's before them
//	drain     ceiling  the claim and accept statements, run bare on the same number of connections
//	poison    none     other customers' items, while the provider fails for none of the customers
//	hotkey    limits   a burst at the lane's limits, and from a bare HTTP client; a bulk's INSERT, and a bare WAL reader
//	idle      nothing  an idle relay should send no statements
//	databases one      a relay with a single database
//	company   a tenth  each job of a relay that weir init has set up, with a tenth of the customers
//	usage     alone    producers of raw usage while nobody counts it, and a bare GROUP BY over the same rows
//
// # Method
//
//   - The first turn alternates between weir and the reference. The first 200 items of a turn aren't counted.
//   - The floor posts with a bare HTTP client. The ceiling takes 1,000 items at a time on two connections, and reads no
//     WAL.
//   - Latency ends when the sandbox has the request's headers, or when the outcome commits. Percentiles come from HDR
//     histograms over all turns.
//   - Backlogs come in transactions of 10,000 items. Rates are medians of the rounds. The cost includes reading the WAL
//     of weir's own work. CPU and memory come from /proc.
//   - Raw usage must end with windows that equal the inserted rows.
package bench
