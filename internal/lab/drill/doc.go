// Package drill tests weir's alerts from end to end. Run it with make drill.
//
// It sets up as the guide's Going live says: an owner who is no superuser, the guide's roles, a followed table, and two
// relays behind PgBouncer, with Stripe's sandbox and a real Prometheus. Then it causes incidents, and checks for each:
//
//   - that its alert fires, and no other;
//   - that the runbook's commands, in the roles that it names, end the alert on both relays within five minutes,
//     without new usage;
//   - that Stripe's sums equal the table's.
//
// The rules wait a sixth of their time, and the relays keep their own pace. Since the drill mostly waits, its incidents
// are spread over several such deployments.
package drill
