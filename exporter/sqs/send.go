package sqs

import (
	"context"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/smithy-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/machine"
)

// entry is an item on its way.
type entry struct {
	message
	item    *machine.Item
	queue   string
	outcome *exporter.Outcome
	before  *exporter.Outcome // that of the call's previous item with the same order key, if the queue is FIFO
}

// prepare returns the entries of the items that can be sent, and gives the others their outcomes.
func (e *Exporter) prepare(items []machine.Item, outcomes []exporter.Outcome) (open []*entry) {
	last := map[string]*exporter.Outcome{}
	for i := range items {
		item := &items[i]
		name, listed := e.route.Name(item)
		content, problem := e.settings.content(item)
		n := &entry{e.settings.newMessage(item, content), item, e.settings.queue(name), &outcomes[i], last[item.OrderKey]}
		if e.settings.FIFO() && item.OrderKey != "" {
			last[item.OrderKey] = n.outcome
		}
		switch {
		case !listed:
			outcomes[i] = route.Unlisted(item)
		case problem != nil:
			outcomes[i] = problem.Outcome(item)
		case n.size > maxBytes:
			outcomes[i] = e.classify(n, response{err: errTooLarge})
		case !utf8.Valid(item.Payload):
			outcomes[i] = e.classify(n, response{err: errNoText})
		default:
			open = append(open, n)
		}
	}
	return open
}

// pack splits off the entries of the next request: those for one queue that fit, and that wait for no other. An entry behind
// one that has failed gets its outcome.
func pack(open []*entry) (request, later []*entry) {
	size := 0
	for _, n := range open {
		waits := n.before != nil && n.before.Kind == 0
		switch {
		case n.before != nil && !waits && n.before.Kind != exporter.Accepted:
			*n.outcome = exporter.Behind()
		case waits, len(request) == maxMessages, size+n.size > maxBytes,
			slices.ContainsFunc(request, func(o *entry) bool { return o.queue != n.queue || *o.Id == *n.Id }):
			later = append(later, n)
		default:
			request, size = append(request, n), size+n.size
		}
	}
	return request, later
}

// send sends one request, and gives each of its entries an outcome.
func (e *Exporter) send(ctx context.Context, request []*entry) {
	if len(request) == 0 {
		return
	}
	whole, each := e.call(ctx, request)
	if len(request) > 1 && rules.Of(whole).Kind == exporter.Rejected {
		for i := range request {
			e.send(ctx, request[i:i+1])
		}
		return
	}
	for _, n := range request {
		r, named := each[*n.Id]
		if !named {
			r = whole
		}
		if *n.outcome = e.classify(n, r); n.outcome.Health == exporter.Unauthorized {
			e.forget()
		}
	}
}

var errUnnamed = errors.New("SQS's response says nothing about this message")

// call makes a request. It returns the responses for single messages by their ids, and the response for all others.
func (e *Exporter) call(ctx context.Context, request []*entry) (whole response, each map[string]response) {
	c, err := e.connected(ctx)
	if err != nil {
		return response{err: err}, nil
	}
	in := &sqs.SendMessageBatchInput{QueueUrl: e.address.url(request[0].queue)}
	for _, n := range request {
		in.Entries = append(in.Entries, n.SendMessageBatchRequestEntry)
	}
	x := &exchange{transport: c.transport}
	out, err := c.api.SendMessageBatch(ctx, in, x.use)
	if err != nil {
		return response{sent: x.sent, status: x.status, err: err}, nil
	}
	each = make(map[string]response, len(request))
	for _, failed := range out.Failed {
		each[aws.ToString(failed.Id)] = response{sent: true, err: &smithy.GenericAPIError{Code: aws.ToString(failed.Code), Message: aws.ToString(failed.Message)}}
	}
	for _, taken := range out.Successful {
		if id := aws.ToString(taken.MessageId); id != "" {
			each[aws.ToString(taken.Id)] = response{sent: true, id: id}
		}
	}
	return response{sent: true, err: errUnnamed}, each
}
