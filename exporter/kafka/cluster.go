package kafka

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/weir-relay/weir/internal/base/crash"
)

// patience is how long a broker may be silent before weir turns to the others.
const patience = 250 * time.Millisecond

// cluster is what the calls of a lane know of the brokers. It works only while there are calls: an idle lane asks nothing.
type cluster struct {
	settings *Settings
	login    sasl.Mechanism // nil for none
	open     func(ctx context.Context, network, address string) (net.Conn, error)

	// life ends at close. Questions whose answers serve all calls run under it, so that no single call cancels them.
	life context.Context
	end  context.CancelFunc

	mu       sync.Mutex // is taken before that of a broker
	brokers  []*broker  // those of the settings, and those that the cluster names
	first    int        // the place of the broker that gets a question first
	layout   *layout
	reading  *reading // the latest; nil before the first
	troubles map[partition]trouble
}

func newCluster(s *Settings, open func(context.Context, string, string) (net.Conn, error)) *cluster {
	c := &cluster{settings: s, login: s.mechanism(), open: open, layout: new(layout), troubles: map[partition]trouble{}}
	c.life, c.end = context.WithCancel(context.Background())
	for _, address := range s.Brokers {
		c.brokerLocked(address)
	}
	return c
}

func (c *cluster) close() {
	c.end()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.brokers {
		b.close()
	}
}

// broker returns the broker at an address.
func (c *cluster) broker(address string) *broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.brokerLocked(address)
}

func (c *cluster) brokerLocked(address string) *broker {
	for _, b := range c.brokers {
		if b.address == address {
			return b
		}
	}
	b := newBroker(c, address)
	c.brokers = append(c.brokers, b)
	return b
}

// candidates returns the brokers in the order in which to ask them. Those that are away come last.
func (c *cluster) candidates() []*broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	var present, away []*broker
	for i := range c.brokers {
		b := c.brokers[(c.first+i)%len(c.brokers)]
		if b.away() == nil {
			present = append(present, b)
		} else {
			away = append(away, b)
		}
	}
	return append(present, away...)
}

// prefer makes a broker the first to be asked.
func (c *cluster) prefer(b *broker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.first = max(slices.Index(c.brokers, b), 0)
}

// ask returns the first answer to a question that any broker can answer. It also asks the next broker whenever one has
// failed or tries its patience, so question must make a new request each time.
func ask[T any](ctx context.Context, c *cluster, question func(context.Context, kmsg.Requestor) (T, error)) (T, error) {
	type reply struct {
		from   *broker
		answer T
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	brokers := c.candidates()
	replies := make(chan reply, len(brokers))
	var none T
	var failure error
	for asked, failed := 0, 0; failed < len(brokers); {
		if asked < len(brokers) {
			b := brokers[asked]
			asked++
			crash.Go(func() {
				answer, err := question(ctx, b)
				replies <- reply{from: b, answer: answer, err: err}
			})
		}
		select {
		case r := <-replies:
			if r.err == nil {
				c.prefer(r.from)
				return r.answer, nil
			}
			failed++
			if _, refused := errors.AsType[*kerr.Error](failure); !refused { // a refusal says more than a broker that is down
				failure = r.err
			}
		case <-time.After(patience):
			brokers[asked-1].probe()
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	return none, failure
}
