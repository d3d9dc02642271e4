// Package routine marks the context of a health check, which runs often and looks only for problems. A reader may then
// leave out figures that are expensive and show none. It keeps that choice out of the public packages' signatures.
package routine

import "context"

type key struct{}

// Check returns the context of a routine check.
func Check(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsCheck reports whether ctx comes from Check.
func IsCheck(ctx context.Context) bool { return ctx.Value(key{}) != nil }
