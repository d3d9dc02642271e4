package clearing

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/machine"
)

// The pace of a burst. Stripe allows 25 requests a second for each endpoint, shared with the application.
const (
	burstGap      = 50 * time.Millisecond
	burstCalls    = 8 // at once
	burstFailures = 3 // without a success end a call of Clear, so that an outage gets few requests
)

// askPatience is how long requests may fail while the provider responds to others, before a person decides.
const askPatience = time.Minute

// ask makes requests for about the time span, and returns their responses. It gives up those that can't be answered.
func (c *clearance) ask(ctx context.Context, requests []lane.Request, span time.Duration) ([]lane.Response, error) {
	if len(requests) == 0 {
		return nil, nil
	}
	meterOf, err := c.Meters(ctx)
	if errors.Is(err, lane.ErrDenied) && c.deniedForGood(ctx) {
		c.giveUp(requests, err.Error())
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var askable []lane.Response
	for _, q := range c.inTurn(requests) {
		if m, _ := meterOf(q.Meter); m.ID != "" {
			askable = append(askable, lane.Response{Request: q, Meter: m})
			continue
		}
		for _, k := range lane.KeysIn(c.old, q) { // a meter that is missing, or new, has no old events; the exporter says what is missing
			c.clear = append(c.clear, machine.Finding{IDs: c.old[k].ids, At: c.Now})
			delete(c.old, k)
		}
	}
	responses, failed := c.burst(ctx, askable, span)
	for _, a := range responses {
		delete(c.clearing.failing, a.Series)
	}
	if c.clearing.stuck = len(responses) == 0 && len(failed) > 0; len(failed) == 0 {
		return responses, nil
	}
	why := failed[0].Err
	if c.clearing.stuck { // the others would fail too
		failed = askable
	}
	return responses, c.failed(ctx, failed, why)
}

// inTurn puts requests that have failed behind the others. If all that were tried have failed, the newest items and
// chance decide by turns: the provider may fail for any number of customers.
func (c *clearance) inTurn(requests []lane.Request) []lane.Request {
	if c.clearing.stuck {
		rand.Shuffle(len(requests), func(i, j int) { requests[i], requests[j] = requests[j], requests[i] })
		if c.clearing.newest = !c.clearing.newest; c.clearing.newest {
			newest := map[lane.Series]int64{}
			for _, q := range requests {
				for _, k := range lane.KeysIn(c.old, q) {
					newest[q.Series] = slices.Max(append([]int64{newest[q.Series]}, c.old[k].ids...))
				}
			}
			slices.SortStableFunc(requests, func(a, b lane.Request) int { return cmp.Compare(newest[b.Series], newest[a.Series]) })
		}
		return requests
	}
	slices.SortStableFunc(requests, func(a, b lane.Request) int { return c.clearing.failing[a.Series].Compare(c.clearing.failing[b.Series]) })
	return requests
}

// burst makes the first of the requests: as many as can begin within span.
func (c *clearance) burst(ctx context.Context, requests []lane.Response, span time.Duration) (answered, failed []lane.Response) {
	var calls crash.Group
	var mu sync.Mutex
	slots := make(chan struct{}, burstCalls)
	for began := time.Now(); len(requests) > 0 && time.Since(began) < span && wait.For(ctx, burstGap) == nil; requests = requests[1:] {
		slots <- struct{}{}
		mu.Lock()
		down := len(answered) == 0 && len(failed) >= burstFailures
		mu.Unlock()
		if down {
			break
		}
		a := requests[0]
		calls.Go(func() {
			defer func() { <-slots }()
			a = c.Read(ctx, a)
			mu.Lock()
			defer mu.Unlock()
			if a.Err == nil || errors.Is(a.Err, lane.ErrUnknown) {
				answered = append(answered, a)
			} else {
				failed = append(failed, a)
			}
		})
	}
	calls.Wait()
	return answered, failed
}

// deniedForGood reports whether to stop waiting for sums that the credentials may not read. While they may not send either,
// waiting costs nothing. Once they may, whoever restores their permissions gets askPatience for the others.
func (c *clearance) deniedForGood(ctx context.Context) bool {
	if p, ok := c.Config.Records.(lane.Prober); ok && p.Probe(ctx) != nil {
		c.clearing.lockedOut = true
		return false
	}
	if c.clearing.lockedOut {
		c.clearing.lockedOut = false
		c.clearing.readmitted = c.Now
	}
	return c.Now.Sub(c.clearing.readmitted) >= askPatience
}

// failed gives up requests that the key may not make, or that keep failing although the provider is up. It returns why
// the others have failed, if there are any.
func (c *clearance) failed(ctx context.Context, failed []lane.Response, why error) error {
	if errors.Is(why, lane.ErrDenied) && !c.deniedForGood(ctx) {
		clear(c.clearing.failing)
		return why
	}
	var hopeless []lane.Request
	for _, a := range failed {
		since, known := c.clearing.failing[a.Series]
		if !known {
			since, c.clearing.failing[a.Series] = c.Now, c.Now
		}
		if errors.Is(why, lane.ErrDenied) || c.Now.Sub(since) >= askPatience {
			hopeless = append(hopeless, a.Request)
		}
	}
	if p, ok := c.Config.Records.(lane.Pinger); ok && len(hopeless) > 0 && c.clearing.stuck && !errors.Is(why, lane.ErrDenied) && p.Ping(ctx) != nil {
		clear(c.clearing.failing) // an outage: no item can be sent anyway
		return why
	}
	if c.giveUp(hopeless, why.Error()); len(hopeless) == len(failed) {
		return nil
	}
	return why
}
