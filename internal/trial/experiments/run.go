package experiments

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
)

// DefaultWait is enough for a Stripe that takes three minutes to count an event. It usually takes about one.
const DefaultWait = 15 * time.Minute

// Config says which account to check.
type Config struct {
	// Lane gives the key, the account, the addresses, the timeout and the transport. Its Stream decides which
	// differences fail the run, and its other fields are ignored.
	Lane stripe.Config
	// Wait limits how long the run waits for Stripe's sums and error reports, in all.
	Wait time.Duration
	// Progress gets a sentence for each step.
	Progress func(sentence string)
}

// ErrLiveKey is returned for a key that is for live mode. Test with errors.Is.
var ErrLiveKey = errors.New("the key is for live mode, and this test creates a customer, a meter and usage")

// Check is one run.
type Check struct {
	experiment *experiment
	// meterInDoubt reports that the request for the meter has failed, although Stripe may have created it.
	meterInDoubt bool
	leftovers    []string
}

// New returns a Check. It makes no request.
func New(c Config) (*Check, error) {
	mode, err := c.Lane.Key.Mode()
	if err != nil {
		return nil, fmt.Errorf("the key %w", err)
	}
	if mode != payload.Test {
		return nil, ErrLiveKey
	}
	replies := newRecorder(c.Lane.Transport)
	lane := stripe.Config{
		Key:       c.Lane.Key,
		Account:   c.Lane.Account,
		Connect:   c.Lane.Connect,
		URL:       c.Lane.URL,
		StreamURL: c.Lane.StreamURL,
		Timeout:   c.Lane.Timeout,
		Transport: replies,
	}
	single, err := stripe.New(lane)
	if err != nil {
		return nil, err
	}
	lane.Stream = true
	streaming, err := stripe.New(lane)
	if err != nil {
		return nil, err
	}
	return &Check{experiment: &experiment{
		config:  c,
		name:    "weir_test_" + strings.ToLower(rand.Text()[:12]),
		single:  single,
		stream:  streaming.Sender().(exporter.Probed),
		replies: replies,
	}}, nil
}

// Run makes the check. It returns a report even with an error, which says why the run ended early. The report has no
// results if the customer or the meter couldn't be created.
func (c *Check) Run(ctx context.Context) (*Report, error) {
	x := c.experiment
	report := &Report{Results: []Result{}}
	err := c.create(ctx)
	if err == nil {
		err = x.run(ctx)
		report.Results = judge(&x.seen)
	}
	if err != nil && ctx.Err() != nil {
		report.markInterrupted()
	}
	c.cleanUp(context.WithoutCancel(ctx)) // each request has the lane's timeout
	report.Leftovers = c.leftovers
	report.Replies = x.replies.all()
	return report, err
}

// create creates the customer, and then the meter, which can never be deleted. The end of ctx doesn't abort a request,
// since the cleanup needs the id in its reply.
func (c *Check) create(ctx context.Context) error {
	x := c.experiment
	x.config.Progress("Creating a customer and a meter, both named " + x.name + ".")
	uninterrupted := context.WithoutCancel(ctx)
	err := c.retry(ctx, isPassing, func() error {
		id, created, err := connection.Of(x.single).Account.CreateCustomer(uninterrupted, x.name)
		if err == nil {
			x.customer = id
			x.clockAhead = time.Until(created)
		}
		return err
	})
	if err != nil && isPassing(x.replies.lastStatus()) {
		return fmt.Errorf("%w: nothing was checked, so run the test again once Stripe answers", err)
	}
	if err != nil {
		return withPermission(err, "write customers")
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	err = c.retry(ctx, isRateLimit, func() (err error) {
		use := account.Use{Event: x.name, Aggregate: "sum"}
		x.seen.meter, err = connection.Of(x.single).Account.CreateMeter(uninterrupted, use)
		return err
	})
	if err != nil {
		c.meterInDoubt = !isRefusal(x.replies.lastStatus())
		return withPermission(err, "write meters")
	}
	if x.seen.meter.Live {
		return errors.New("the reply comes from live mode, although the API key is for test mode: " +
			"check the lane's setting stripe.url")
	}
	return nil
}

// withPermission adds to a refusal for lack of a permission which one is needed.
func withPermission(err error, permission string) error {
	if refusal, ok := errors.AsType[*stripe.RefusedError](err); ok && refusal.Status == http.StatusForbidden {
		return fmt.Errorf("%w: the test needs a secret key, or the permission to %s", err, permission)
	}
	return err
}

// cleanUp removes what the run has created, and notes what it can't remove.
func (c *Check) cleanUp(ctx context.Context) {
	x := c.experiment
	if x.customer == "" {
		return
	}
	x.config.Progress("Cleaning up.")
	if err := c.retry(ctx, isPassing, func() error { return c.deactivateMeter(ctx) }); err != nil {
		c.leftovers = append(c.leftovers, fmt.Sprintf("the meter %s may still be active: %v", x.name, err))
	}
	err := c.retry(ctx, isPassing, func() error { return connection.Of(x.single).Account.DeleteCustomer(ctx, x.customer) })
	if err != nil {
		c.leftovers = append(c.leftovers, fmt.Sprintf("the customer %s may still exist: %v", x.customer, err))
	}
}

func (c *Check) deactivateMeter(ctx context.Context) error {
	x := c.experiment
	id := x.seen.meter.ID
	if c.meterInDoubt {
		meters, err := connection.Of(x.single).Account.Meters(ctx)
		if err != nil {
			return err
		}
		id = ""
		if own := account.ByEvent(meters)[x.name]; own != nil && own.Active {
			id = own.ID
		}
	}
	if id == "" {
		return nil
	}
	err := connection.Of(x.single).Account.DeactivateMeter(ctx, id)
	c.meterInDoubt = err != nil
	return err
}

// attempts is how often a request is made that fails for a passing reason. The pauses double, from a second.
const attempts = 4

// retry repeats a request while it fails with a status for which again is true.
func (c *Check) retry(ctx context.Context, again func(status int) bool, request func() error) error {
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil || attempt == attempts || !again(c.experiment.replies.lastStatus()) {
			return err
		}
		if wait.For(ctx, pauseAfter(attempt)) != nil {
			return err
		}
	}
}

func pauseAfter(attempt int) time.Duration { return time.Second << (attempt - 1) }

func isRateLimit(status int) bool { return status == http.StatusTooManyRequests }

func isRefusal(status int) bool { return status >= 400 && status < 500 }

// isPassing reports whether a failed request may succeed later. The status is 0 if there was no whole reply.
func isPassing(status int) bool {
	return status == 0 || status >= 500 || status == http.StatusConflict || isRateLimit(status)
}
