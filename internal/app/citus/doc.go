// Package citus lets producers on a Citus cluster write to the schema weir of the worker that has their tenant.
//
// Each worker has a plain schema weir, of which Citus knows nothing, and the coordinator has none. The schema weir_citus is on
// all nodes, and Citus copies it to new ones:
//
//	coordinator   INSERT INTO orders …;   SELECT weir_citus.record_usage(tenant, …)
//	                     │                        │ delegated by the tenant, on the same connection
//	worker        the tenant's shard      weir.usage
//
// # Invariants
//
//   - A function writes only on the node that Citus has chosen for the tenant. In many kinds of statement Citus silently doesn't
//     delegate a call; the function then raises an error.
//   - The ids of events are in a distributed table, so they move with the tenant's shard. All else stays on its worker.
//
// See "create_distributed_function" in the manual of Citus.
package citus
