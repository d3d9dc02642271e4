package kafka

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
)

const (
	// probeTime is how long a broker may take to answer a question that needs no work. After it, the broker is away.
	probeTime = 2 * time.Second
	// slownessMemory is how long a broker that has answered late gets more time than that.
	slownessMemory = time.Minute
)

// broker is the connections to one address, and what they have shown.
//
// A broker answers the requests of a connection one after the other. So each call has a link of its own while it sends
// records, and questions have another.
type broker struct {
	cluster *cluster
	address string
	// places has a token for each call that sends to the broker. There is one place fewer than the lane has calls, so the
	// lane goes on with other brokers if this one hangs.
	places chan struct{}

	mu        sync.Mutex
	questions *link   // nil before the first
	idle      []*link // for records; the last was used last
	closed    bool
	progress  time.Time // when a place was last freed, or the first was taken
	throttled time.Time // until when a quota forbids more records
	absence   error     // why the last probe has failed or is late; otherwise nil
	probing   bool
	probed    time.Time     // when the last probe ended
	probeTook time.Duration // how long the last one took that had an answer
}

func newBroker(c *cluster, address string) *broker {
	return &broker{cluster: c, address: address, places: make(chan struct{}, max(c.settings.Concurrency-1, 1))}
}

// close closes all links. One that is in use is closed when its call gives it back.
func (b *broker) close() {
	defer b.closeIdle()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	b.closed = true
	if b.questions != nil {
		b.questions.close()
	}
}

func (b *broker) closeIdle() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.idle {
		l.close()
	}
	b.idle = nil
}

// Request implements kmsg.Requestor, for questions.
func (b *broker) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	l, err := b.questionLink()
	if err != nil {
		return nil, b.unreachable(ctx, err)
	}
	response, err := l.seed.Request(ctx, request)
	if kgo.IsRetryableBrokerErr(err) && !errors.Is(err, os.ErrDeadlineExceeded) { // it may have closed an idle connection
		response, err = l.seed.Request(ctx, request)
	}
	if err != nil {
		return nil, b.unreachable(ctx, err)
	}
	return response, nil
}

func (b *broker) questionLink() (l *link, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.cluster.life.Err() != nil {
		return nil, kgo.ErrClientClosed
	}
	if b.questions == nil {
		b.questions, err = newLink(b.cluster, b.address, kgo.RequestTimeoutOverhead(connectTime))
	}
	return b.questions, err
}

// unreachable returns errAway with the text of err, unless ctx has ended, or err is the broker's own refusal.
func (b *broker) unreachable(ctx context.Context, err error) error {
	if _, refused := errors.AsType[*kerr.Error](err); refused {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w %s: %v", errAway, b.address, err)
}

// ping returns nil if the broker answers within a limit.
func (b *broker) ping(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, b.silence(limit))
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{} // nil would mean all
	_, err := b.Request(ctx, request)
	return err
}

func (b *broker) silence(d time.Duration) error {
	return fmt.Errorf("%w %s: no answer for %s", errAway, b.address, units.Duration(d))
}

// probe finds out in the background whether the broker is away.
//
// It goes on waiting for an answer that is late. If that comes, the broker is only slow, and the next probe allows for that.
// Otherwise weir would give up each request to such a broker.
func (b *broker) probe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.probing || time.Since(b.probed) < patience {
		return
	}
	b.probing = true
	limit := probeTime
	if time.Since(b.probed) < slownessMemory {
		limit = max(limit, 2*b.probeTook)
	}
	began := time.Now()
	answer := make(chan error, 1)
	crash.Go(func() { answer <- b.ping(b.cluster.life, b.cluster.settings.Timeout) })
	crash.Go(func() {
		var err error
		select {
		case err = <-answer:
		case <-time.After(limit):
			b.mu.Lock()
			b.absence = b.silence(limit)
			b.mu.Unlock()
			err = <-answer
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.absence = err
		b.probing = false
		b.probed = time.Now()
		if err == nil {
			b.probeTook = time.Since(began)
		}
	})
}

// away returns why the broker has failed its last probe, or nil.
func (b *broker) away() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.absence
}

// silent reports whether calls wait for the broker, and none has had its answer lately.
func (b *broker) silent() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.places) > 0 && time.Since(b.progress) > patience
}

// produce sends records, once. left reports whether the request has begun to leave.
func (b *broker) produce(ctx context.Context, request *kmsg.ProduceRequest, g guards) (_ *kmsg.ProduceResponse, left bool, _ error) {
	if err := b.enter(ctx); err != nil {
		return nil, false, err
	}
	defer b.leave()
	if err := b.awaitQuota(ctx); err != nil {
		return nil, false, err
	}
	l, err := b.take()
	if err != nil {
		return nil, false, b.unreachable(ctx, err)
	}
	// By then the broker's own timeout has passed, so the connection is dead. The rest of the call is for another one.
	limit := b.cluster.settings.Timeout * 3 / 4
	ctx, cancel := context.WithTimeoutCause(ctx, limit, b.silence(limit))
	defer cancel()
	response, err := l.produce(ctx, request, g)
	if err == nil {
		b.give(l, response)
		return response, true, nil
	}
	b.probe()
	b.closeIdle() // what has broken one connection may have broken all
	if l.close() {
		return nil, true, err
	}
	return nil, false, b.unreachable(ctx, err)
}

// enter takes a place. It doesn't wait for a silent broker while the lane has others to send to.
func (b *broker) enter(ctx context.Context) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := b.away(); err != nil {
			b.probe()
			return err
		}
		if len(b.places) == cap(b.places) && b.silent() && b.cluster.works(b) {
			return b.silence(patience)
		}
		select {
		case b.places <- struct{}{}:
			b.mu.Lock()
			defer b.mu.Unlock()
			if len(b.places) == 1 {
				b.progress = time.Now()
			}
			return nil
		case <-time.After(patience / 5):
		}
	}
}

func (b *broker) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.progress = time.Now()
	<-b.places
}

// awaitQuota waits out a short throttle, and returns a throttleError for a long one. The broker reads nothing from a
// throttled connection. Another connection would get past that once, and only make the next throttle longer.
func (b *broker) awaitQuota(ctx context.Context) error {
	b.mu.Lock()
	rest := time.Until(b.throttled)
	b.mu.Unlock()
	switch {
	case rest <= 0:
		return nil
	case rest <= patience:
		return wait.For(ctx, rest)
	}
	return &throttleError{address: b.address, rest: rest}
}

// take returns an idle link, or a new one.
func (b *broker) take() (*link, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.cluster.life.Err() != nil {
		return nil, kgo.ErrClientClosed
	}
	last := len(b.idle) - 1
	if last < 0 {
		return newLink(b.cluster, b.address)
	}
	l := b.idle[last]
	b.idle = b.idle[:last]
	return l, nil
}

// give takes back a link that has had its response, and notes the throttle that the response asks for.
func (b *broker) give(l *link, response *kmsg.ProduceResponse) {
	b.mu.Lock()
	defer b.mu.Unlock()
	millis, afterResponse := response.Throttle() // brokers before Kafka 2.0 delay the response instead
	if until := time.Now().Add(time.Duration(millis) * time.Millisecond); afterResponse && until.After(b.throttled) {
		b.throttled = until
	}
	if b.closed {
		l.close()
		return
	}
	b.idle = append(b.idle, l)
}
