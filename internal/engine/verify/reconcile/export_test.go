package reconcile

import "context"

// Steps returns what Run does after each of its pauses.
func (r *Reconciler) Steps() func(context.Context) error {
	return (&roundLoop{Reconciler: r, backoff: 1}).step
}
