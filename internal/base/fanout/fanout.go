// Package fanout does the same work in several databases at a time. One that fails or hangs stops no other.
package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// Limits bound the calls of Each and All.
type Limits struct {
	AtOnce int           // how many run at a time. Defaults to Usual
	Within time.Duration // limits each, from its own start; 0: nothing does
}

// Usual is how many databases are worked on at a time, unless the work has a reason for another number.
const Usual = 32

// Each calls do for each database and its position in the list, and returns the errors in that order.
func Each[D any](ctx context.Context, list []D, limits Limits, do func(context.Context, int, D) error) []error {
	errs := make([]error, len(list))
	places := make(Places, cmp.Or(limits.AtOnce, Usual))
	var all crash.Group
	for i, d := range list {
		all.Go(func() {
			defer places.Take()()
			ctx := ctx
			if limits.Within > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, limits.Within)
				defer cancel()
			}
			errs[i] = do(ctx, i, d)
		})
	}
	all.Wait()
	return errs
}

// All is Each for work that fails as a whole. Its error has those of all databases.
func All[D any](ctx context.Context, list []D, limits Limits, do func(context.Context, int, D) error) error {
	return errors.Join(Each(ctx, list, limits, do)...)
}

// Wrap puts a database's label before an error, if there is one of each.
func Wrap(label string, err error) error {
	if err == nil || label == "" {
		return err
	}
	return fmt.Errorf("database %s: %w", label, err)
}

// Places lets as many goroutines work at once as its capacity.
type Places chan struct{}

// Take waits for a place.
func (p Places) Take() (leave func()) {
	p <- struct{}{}
	return func() { <-p }
}
