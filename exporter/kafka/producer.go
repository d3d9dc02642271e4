package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/base/wait"
)

// producer is the identity under which one call at a time numbers its batches. By id, epoch and sequence number, the brokers
// recognise a batch that they have already. A producer has no connections.
type producer struct {
	id        int64
	epoch     int16
	sequences map[partition]int32 // of the next batch; nil while the producer has no id
	origin    *layout             // read before the id was given
}

// checkOrigin returns an error unless a producer from origin may send batches over a connection that was opened at a
// given time. A new cluster at the same address gives out the same ids again, and would confirm and drop a batch that has
// the numbers of somebody else's. Only a layout that is newer than the connection can tell.
func (c *cluster) checkOrigin(ctx context.Context, origin *layout, batches []*batch, opened time.Time) error {
	for c.known().read.Before(opened) {
		if _, err := c.refresh(ctx); err != nil {
			return err
		}
	}
	now := c.known()
	for _, b := range batches {
		if topic := b.partition.topic; now.topics[topic].id != origin.topics[topic].id {
			return fmt.Errorf("topic %s or its cluster was replaced: %w", topic, kerr.UnknownProducerID)
		}
	}
	return nil
}

// identify gets the producer an id, unless it has one.
func (p *producer) identify(ctx context.Context, c *cluster) error {
	const tries = 20 // a broker that has just started first has to get ids from the controller
	origin := c.known()
	for try := 1; p.sequences == nil; try++ {
		given, err := ask(ctx, c, func(ctx context.Context, to kmsg.Requestor) (*kmsg.InitProducerIDResponse, error) {
			response, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, to)
			if err != nil {
				return nil, err
			}
			return response, kerr.ErrorForCode(response.ErrorCode)
		})
		switch {
		case err == nil:
			*p = producer{id: given.ProducerID, epoch: given.ProducerEpoch, sequences: map[partition]int32{}, origin: origin}
		case !errors.Is(err, kerr.CoordinatorLoadInProgress) || try == tries || wait.For(ctx, retryPause) != nil:
			return err
		}
	}
	return nil
}

// advance moves past a batch that was stored. Sequence numbers wrap around to 0.
func (p *producer) advance(to partition, records int) {
	p.sequences[to] = int32((int64(p.sequences[to]) + int64(records)) & math.MaxInt32)
}

// restart begins a new epoch, in which all numbers start at 0 (KIP-360). It must follow each batch that has left and failed:
// if that one was stored all the same, the brokers would confirm another batch with its number, and drop it.
func (p *producer) restart() {
	p.epoch++
	clear(p.sequences)
	if p.epoch == math.MaxInt16 {
		p.forget()
	}
}

// forget drops the producer's id.
func (p *producer) forget() { *p = producer{} }

// producers are those that no call is using.
type producers struct {
	mu   sync.Mutex
	idle []*producer
}

func (ps *producers) take() *producer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	last := len(ps.idle) - 1
	if last < 0 {
		return new(producer)
	}
	p := ps.idle[last]
	ps.idle = ps.idle[:last]
	return p
}

func (ps *producers) give(p *producer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.idle = append(ps.idle, p)
}
