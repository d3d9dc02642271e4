package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// delivery is one call of Deliver. Its methods name items by their places in the call.
type delivery struct {
	*Exporter
	items      []machine.Item
	before     map[int]int // the item that an item follows, if that is in the call
	messages   []envelope.Message
	partitions []partition
	outcomes   []exporter.Outcome // an item is open until its outcome has a kind

	producer *producer
	most     map[partition]int  // records of the next batch, after a refusal; 0 is any number
	renewed  map[partition]bool // the partition's leader has refused a producer of this call
}

func newDelivery(e *Exporter, items []machine.Item) *delivery {
	d := &delivery{
		Exporter:   e,
		items:      items,
		before:     map[int]int{},
		messages:   make([]envelope.Message, len(items)),
		partitions: make([]partition, len(items)),
		outcomes:   make([]exporter.Outcome, len(items)),
		most:       map[partition]int{},
		renewed:    map[partition]bool{},
	}
	places := make(map[int64]int, len(items))
	for i := range items {
		if place, ok := places[items[i].Follows]; ok && items[i].Follows != 0 {
			d.before[i] = place
		}
		places[items[i].ID] = i
	}
	return d
}

// open yields the items that have no outcome yet.
func (d *delivery) open(yield func(int) bool) {
	for i := range d.items {
		if d.outcomes[i].Kind == 0 && !yield(i) {
			return
		}
	}
}

// compose makes each item's message. An item that can't have one gets its outcome.
func (d *delivery) compose() {
	for i := range d.items {
		m, problem := d.settings.messages().Message(&d.items[i])
		if problem != nil {
			d.outcomes[i] = problem.Outcome(&d.items[i])
			continue
		}
		d.messages[i] = m
	}
}

// sendAll sends rounds, until each item has its outcome. Most calls need one.
func (d *delivery) sendAll(ctx context.Context) {
	d.producer = d.producers.take()
	for batches := d.nextRound(); len(batches) > 0; batches = d.nextRound() {
		d.sendRound(ctx, batches)
		for _, b := range batches {
			d.conclude(b)
		}
	}
	d.producers.give(d.producer)
}

// maxRound limits the bytes of a round, and so of a request. Azure Event Hubs hangs up on a request of over 1,046,528.
const maxRound = 1_000_000

// nextRound puts open items into batches, one for each partition, until the round is full. A larger record goes alone.
// An item that follows another joins that one's batch, or waits for its answer.
func (d *delivery) nextRound() []*batch {
	room := min(int(d.settings.MaxMessage), maxRound)
	var batches []*batch
	byPartition := map[partition]*batch{}
	joined := make([]*batch, len(d.items))
	for i := range d.open {
		to := d.partitions[i]
		if before, follows := d.before[i]; follows && d.outcomes[before].Kind != exporter.Accepted {
			if d.outcomes[before].Kind != 0 {
				d.outcomes[i] = exporter.Behind()
				continue
			}
			if joined[before] == nil || joined[before].partition != to {
				continue
			}
		}
		b := byPartition[to]
		if b == nil {
			b = &batch{partition: to, trial: d.cluster.dueForTrial(to)}
		}
		if b.full {
			continue
		}
		record := b.encode(&d.items[i], &d.messages[i])
		size := len(record)
		if len(b.items) == 0 {
			size += headerSize + framingSize + len(to.topic)
		}
		if size > room && len(batches) > 0 {
			break
		}
		if headerSize+len(record) > int(d.settings.MaxMessage) {
			d.outcomes[i] = classify(fmt.Errorf("it exceeds max_message, %d bytes: %w", d.settings.MaxMessage, kerr.MessageTooLarge), false)
			d.outcomes[i].Health = exporter.NotCalled
			continue
		}
		room -= size
		joined[i] = b
		b.records = append(b.records, record...)
		b.items = append(b.items, i)
		b.full = b.trial || len(b.items) == d.most[to]
		if len(b.items) == 1 {
			byPartition[to] = b
			batches = append(batches, b)
		}
	}
	return batches
}

// conclude gives the items of a batch their outcomes, or leaves them open for another round.
func (d *delivery) conclude(b *batch) {
	if b.err == nil {
		d.most[b.partition] *= 2
	} else if !b.doubtful && d.adapts(b) {
		return
	}
	o := d.outcome(b)
	for _, i := range b.items {
		d.outcomes[i] = o
	}
}

// adapts reports whether the records of a refused batch may pass in another form, and sets that form for the next round.
func (d *delivery) adapts(b *batch) bool {
	switch {
	case b.compressed && isAny(b.err, compressionRefusals):
		d.uncompressed.Store(true)
	case isAny(b.err, producerRefusals) && !d.renewed[b.partition]:
		d.renewed[b.partition] = true
		d.producer.forget()
	case ruleFor(b.err).kind == exporter.Rejected && len(b.items) > 1: // for a single record, or for the size of all
		d.most[b.partition] = (len(b.items) + 1) / 2
	default:
		return false
	}
	return true
}

// outcome returns the outcome of a batch's items.
func (d *delivery) outcome(b *batch) exporter.Outcome {
	o := classify(b.err, b.doubtful)
	if d.selectsTopics() && errors.Is(b.err, kerr.TopicAuthorizationFailed) {
		o.Health = exporter.Busy // the lane's other topics may work
	}
	if b.err == nil || !ruleFor(b.err).ofPartition {
		return o
	}
	d.cluster.refreshSoon()
	if b.doubtful && d.settings.Repeat {
		o.Cost = machine.Waived
	}
	var failing *broker
	if errors.Is(b.err, errAway) {
		failing = b.leader
	}
	if d.cluster.works(failing) {
		o.Health = exporter.Busy
	}
	return o
}
