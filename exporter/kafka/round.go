package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
)

const (
	// retryPause is the pause before the second try of a batch. Each further pause is that much longer, up to patience.
	retryPause = 50 * time.Millisecond
	// mostTries limits the tries of a batch in a lane that may repeat items. They suffice for an orderly change of leader.
	mostTries = 5
)

// sendRound sends batches to their leaders. It sends those again that may have been stored, to find out.
func (d *delivery) sendRound(ctx context.Context, batches []*batch) {
	if err := d.producer.identify(ctx, d.cluster); err != nil {
		for _, b := range batches {
			b.err = err
		}
		return
	}
	open := slices.Clone(batches)
	for try := 1; ; try++ {
		d.tryAll(ctx, open)
		open = slices.DeleteFunc(open, func(b *batch) bool { return !d.triesAgain(b, try) })
		if len(open) == 0 || wait.For(ctx, min(time.Duration(try)*retryPause, patience)) != nil {
			break
		}
		d.cluster.refresh(ctx) //nolint:errcheck // the known leaders may still be right
	}
	spoiled := false
	for _, b := range batches {
		if b.err == nil {
			d.producer.advance(b.partition, len(b.items))
		} else if b.left || b.doubtful {
			spoiled = true
		}
	}
	if spoiled {
		d.producer.restart()
	}
}

// triesAgain reports whether to send a batch once more within the call.
//
// The call's other items, and those behind them, wait meanwhile. So a lane that may repeat items doesn't wait for a partition
// that is down: that costs at most a second record. Any other lane waits as long as it may, since a person has to decide
// what stays in doubt.
func (d *delivery) triesAgain(b *batch, tries int) bool {
	if b.err == nil || !b.doubtful {
		return false
	}
	if refusal, ok := errors.AsType[*kerr.Error](b.err); ok && !refusal.Retriable {
		return false
	}
	return !d.settings.Repeat || b.left && !b.trial && tries < mostTries
}

// tryAll sends a request to each leader of the batches, all at once.
func (d *delivery) tryAll(ctx context.Context, batches []*batch) {
	l := d.cluster.known()
	byLeader := map[*broker][]*batch{}
	for _, b := range batches {
		b.leader = l.leader(b.partition)
		b.left = false
		switch {
		case b.leader == nil:
			b.err = b.partition.explain(kerr.LeaderNotAvailable)
		case b.doubtful:
			b.err = nil
		default:
			b.err = d.cluster.takeTurn(b.partition, b.trial)
		}
		if b.err == nil {
			byLeader[b.leader] = append(byLeader[b.leader], b)
		}
	}
	var requests crash.Group
	for leader, batches := range byLeader {
		if len(byLeader) == 1 {
			d.try(ctx, leader, batches)
		} else {
			requests.Go(func() { d.try(ctx, leader, batches) })
		}
	}
	requests.Wait()
}

// try sends batches to their leader in one request, and notes what has become of each.
func (d *delivery) try(ctx context.Context, leader *broker, batches []*batch) {
	origin := d.producer.origin
	response, left, err := leader.produce(ctx, d.request(batches), guards{
		mayLeave: func(ctx context.Context, opened time.Time) error {
			return d.cluster.checkOrigin(ctx, origin, batches, opened)
		},
		hopeless: func(left bool) error { return d.hopeless(leader, batches, left) },
	})
	var answers map[partition]error
	if err == nil {
		answers = answersOf(response)
		err = errUnanswered
	}
	for _, b := range batches {
		answer, answered := answers[b.partition]
		switch {
		case !answered:
			b.err = err
		case b.doubtful && errors.Is(answer, kerr.DuplicateSequenceNumber): // newer brokers confirm a repeat like the first
			b.err = nil
		default:
			b.err = answer
		}
		b.left = left
		if left && b.err != nil && !(answered && ruleFor(b.err).refusal) {
			b.doubtful = true
		}
		d.cluster.learn(b.partition, leader, b.err, answered)
	}
}

// hopeless returns why a request that is late should be given up, or nil. A broker that isn't away will answer, even
// if it is no longer the leader.
func (d *delivery) hopeless(leader *broker, batches []*batch, left bool) error {
	d.cluster.refreshSoon()
	leader.probe()
	l := d.cluster.known()
	moved := slices.ContainsFunc(batches, func(b *batch) bool { return l.leader(b.partition) != leader })
	if moved || !left || d.settings.Repeat && d.cluster.works(leader) {
		return leader.away()
	}
	return nil
}

func (d *delivery) request(batches []*batch) *kmsg.ProduceRequest {
	compressor := d.compressor
	if d.uncompressed.Load() {
		compressor = nil
	}
	request := kmsg.NewPtrProduceRequest()
	request.TimeoutMillis = int32((d.settings.Timeout * 2 / 3).Milliseconds()) // so the broker's own answer comes in time
	for _, b := range batches {
		if b.sealed == nil {
			b.seal(d.producer, compressor)
		}
		i := slices.IndexFunc(request.Topics, func(t kmsg.ProduceRequestTopic) bool { return t.Topic == b.partition.topic })
		if i < 0 {
			i = len(request.Topics)
			request.Topics = append(request.Topics, kmsg.ProduceRequestTopic{Topic: b.partition.topic})
		}
		request.Topics[i].Partitions = append(request.Topics[i].Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: b.partition.index, Records: b.sealed})
	}
	return request
}

// answersOf returns the error for each partition of a response; nil confirms its batch.
func answersOf(response *kmsg.ProduceResponse) map[partition]error {
	answers := map[partition]error{}
	for _, t := range response.Topics {
		for _, answer := range t.Partitions {
			p := partition{topic: t.Topic, index: answer.Partition}
			err := kerr.ErrorForCode(answer.ErrorCode)
			if err != nil {
				err = p.explain(withExplanation(err, answer))
			}
			answers[p] = err
		}
	}
	return answers
}
