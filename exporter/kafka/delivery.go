package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// delivery is one call of Deliver. Its methods name items by their places in the batch.
type delivery struct {
	*Exporter
	items    []machine.Item
	messages []envelope.Message
	topics   []string
	outcomes []exporter.Outcome
	before   map[int]int // the item that an item follows, if that is in the batch
}

func newDelivery(e *Exporter, items []machine.Item) (d *delivery, all []int) {
	d = &delivery{Exporter: e, items: items, topics: make([]string, len(items)), outcomes: make([]exporter.Outcome, len(items))}
	d.messages = make([]envelope.Message, len(items))
	all = make([]int, len(items))
	for i := range all {
		all[i] = i
	}
	if !slices.ContainsFunc(all, func(i int) bool { return items[i].Follows != 0 }) {
		return d, all
	}
	d.before = make(map[int]int, len(items))
	places := make(map[int64]int, len(items))
	for i := range items {
		if place, ok := places[items[i].Follows]; ok {
			d.before[i] = place
		}
		places[items[i].ID] = i
	}
	return d, all
}

// compose makes each item's message, and returns the items that have one. The others get their outcomes.
func (d *delivery) compose(places []int) []int {
	return slices.DeleteFunc(places, func(i int) bool {
		m, problem := d.settings.messages().Message(&d.items[i])
		if problem != nil {
			d.outcomes[i] = problem.Outcome(&d.items[i])
			return true
		}
		d.messages[i] = m
		return false
	})
}

// send sends items, which have been sent before in this call or not. The brokers refuse a batch for a single record, or for
// the size of all: then each half of the refused items is sent by itself.
func (d *delivery) send(ctx context.Context, places []int, again bool) {
	for places = d.unbroken(places); len(places) > 0; places = d.unbroken(places) {
		var sent []int
		sent, places = d.call(ctx, places, again)
		refused := slices.DeleteFunc(slices.Clone(sent), func(i int) bool { return d.outcomes[i].Kind != exporter.Rejected })
		if len(sent) == 1 || len(refused) == 0 {
			continue
		}
		for _, i := range refused {
			d.outcomes[i] = exporter.Outcome{}
		}
		for half := range slices.Chunk(refused, (len(refused)+1)/2) {
			d.send(ctx, half, true)
		}
	}
}

// unbroken removes the items that follow one that has failed, and gives them their outcomes.
func (d *delivery) unbroken(places []int) []int {
	return slices.DeleteFunc(places, func(i int) bool {
		before, follows := d.before[i]
		if kind := d.outcomes[before].Kind; !follows || kind == 0 || kind == exporter.Accepted {
			return false
		}
		d.outcomes[i] = exporter.Behind()
		return true
	})
}

// call sends the items that can go together, once, with a producer of their own. The others have to wait for the answers.
func (d *delivery) call(ctx context.Context, places []int, again bool) (sent, later []int) {
	p, err := d.take(ctx)
	if err != nil {
		for _, i := range places {
			d.outcomes[i] = classify(err, again)
		}
		return places, nil
	}
	sent, later = d.together(places, p.proven)
	records := make([]*kgo.Record, len(sent))
	for n, i := range sent {
		records[n] = newRecord(&d.items[i], &d.messages[i])
		records[n].Topic = d.topics[i]
	}
	errs := p.produce(ctx, records, d.before != nil)
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		again = p.close() || again
	} else {
		for _, i := range sent {
			p.proven[d.topics[i]] = true
		}
		d.give(p)
	}
	for n, i := range sent {
		d.outcomes[i] = classify(errs[n], again)
		if ofTopic(errs[n]) && d.settings.route().Varies() { // admit didn't find it, and the lane's other topics may work
			d.outcomes[i].Health = exporter.Healthy
			if again {
				d.outcomes[i].Cost = machine.Counted // else the attempts might never end
			}
		}
	}
	return sent, later
}

// together splits off the items that must wait for the answer to the one that they follow. The others fail if that one
// does, since the producer numbers the records of a partition, and the brokers take none after a gap.
//
// That needs the same topic and partition, and a record that gets a number: the client refuses one that is too large, and goes on
// with the next. It also needs a producer that knows the partitions: a new one sorts its records while it sends them.
func (d *delivery) together(places []int, proven map[string]bool) (now, later []int) {
	if d.before == nil {
		return places, nil
	}
	goes := make([]bool, len(d.items))
	for _, i := range places {
		before, follows := d.before[i]
		goes[i] = !follows || d.outcomes[before].Kind == exporter.Accepted ||
			proven[d.topics[i]] && goes[before] && d.topics[before] == d.topics[i] &&
				key(&d.items[before]) == key(&d.items[i]) && int64(sizeBound(&d.items[before], &d.messages[before])) <= d.settings.MaxMessage
		if goes[i] {
			now = append(now, i)
		} else {
			later = append(later, i)
		}
	}
	return now, later
}
