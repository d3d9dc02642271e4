package lane

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// rateLimiter is an error of Records that knows whether the provider wants fewer requests a second.
type rateLimiter interface {
	error
	RateLimited() bool
}

// Patiently repeats a request for up to a minute, while the provider refuses it for its rate limit. Rounds and commands
// make many requests in a row, and share that limit with the application.
func Patiently(ctx context.Context, request func() error) error {
	err := request()
	for pause := time.Second; pause < time.Minute; pause *= 2 {
		refusal, knows := errors.AsType[rateLimiter](err)
		if !knows || !refusal.RateLimited() || wait.For(ctx, pause) != nil {
			break
		}
		err = request()
	}
	return err
}

// ReadPatiently is Read, which waits for a rate limit.
func (l *Lane) ReadPatiently(ctx context.Context, q Response) (a Response) {
	made := 0
	err := Patiently(ctx, func() error {
		a = l.Read(ctx, q)
		made += a.Requests
		return a.Err
	})
	a.Err = err
	a.Requests = made
	return a
}

// MetersPatiently is Meters, which waits for a rate limit.
func (l *Lane) MetersPatiently(ctx context.Context) (meterOf func(event string) (Meter, bool), err error) {
	err = Patiently(ctx, func() (err error) {
		meterOf, err = l.Meters(ctx)
		return err
	})
	return meterOf, err
}
