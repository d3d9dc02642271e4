package sqs

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Stores implements exporter.Broker.
func (*Exporter) Stores() {}

// Check implements exporter.Checked. It reads the attributes of each queue. Only sending shows whether weir may send.
//
// DeduplicationScope is no risk: an item has the same group in each attempt.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	var report risk.Report
	var queues []string
	for _, name := range e.route.Names() {
		queues = append(queues, e.settings.queue(name))
		e.checkQueue(ctx, &report, e.settings.queue(name))
	}
	repeats := "a standard queue doesn't drop duplicates"
	if e.settings.FIFO() {
		repeats = "a FIFO queue ignores a repeated item for five minutes, with either deduplication scope"
	}
	return report.Or("SQS keeps the messages of %s; %s", strings.Join(queues, ", "), repeats)
}

func (e *Exporter) checkQueue(ctx context.Context, report *risk.Report, queue string) {
	a, r := e.attributes(ctx, queue)
	keeps := a.seconds("MessageRetentionPeriod")
	switch o := rules.Of(r); {
	case o.Code == codeMissing:
		report.Fail("create it, or correct sqs.queue_url or weir's access to the account", "there is no queue %s", queue)
	case o.Code == codeForbidden:
		report.Skip("allow sqs:GetQueueAttributes; sending doesn't need it", "weir isn't allowed to read the settings of the queue %s", queue)
	case o.Health == exporter.Unauthorized:
		e.forget()
		report.Fail(o.Detail, "SQS denies weir access: %s", sanitize.Detail(r.cause()))
	case r.err != nil:
		report.Fail("check the network, and sqs.queue_url", "weir can't read the settings of the queue %s: %s", queue, sanitize.Detail(r.cause()))
	case keeps == 0:
		report.Skip("see how long the server keeps messages", "the queue %s shows no retention period", queue)
	case a.seconds("DelaySeconds") >= keeps:
		report.Fail(retain(queue), "the queue %s drops each message after %s, before its delay has ended", queue, units.Duration(keeps))
	default:
		report.Expires(retain(queue), "the queue "+queue, keeps.Milliseconds())
	}
	e.checkDeadLetters(ctx, report, queue, a)
}

// checkDeadLetters checks the queue to which SQS moves the messages that consumers fail on.
func (e *Exporter) checkDeadLetters(ctx context.Context, report *risk.Report, queue string, of attributes) {
	var policy struct{ DeadLetterTargetArn string }
	if json.Unmarshal([]byte(of["RedrivePolicy"]), &policy) != nil || policy.DeadLetterTargetArn == "" {
		return
	}
	dead := policy.DeadLetterTargetArn[strings.LastIndexByte(policy.DeadLetterTargetArn, ':')+1:] // it has the same account and region
	a, r := e.attributes(ctx, dead)
	switch keeps := a.seconds("MessageRetentionPeriod"); {
	case rules.Of(r).Code == codeMissing:
		report.Warn("create it, or correct the RedrivePolicy", "the dead-letter queue %s of %s is missing", dead, queue)
	case keeps == 0:
		report.Skip("allow sqs:GetQueueAttributes there", "weir can't read the retention period of the dead-letter queue %s", dead)
	case keeps < of.seconds("MessageRetentionPeriod"):
		report.Warn(retain(dead), "the dead-letter queue %s drops messages after %s, sooner than the queue %s", dead, units.Duration(keeps), queue)
	}
}

func retain(queue string) string {
	return fmt.Sprintf("set the MessageRetentionPeriod of %s to 1209600, which is 14 days", queue)
}

// attributes are the settings of a queue.
type attributes map[string]string

// seconds returns an attribute that is a time, or 0 if it is missing.
func (a attributes) seconds(name string) time.Duration {
	n, _ := strconv.Atoi(a[name])
	return time.Duration(n) * time.Second
}

func (e *Exporter) attributes(ctx context.Context, queue string) (attributes, response) {
	c, err := e.connected(ctx)
	if err != nil {
		return nil, response{err: err}
	}
	x := &exchange{transport: c.transport}
	all := []types.QueueAttributeName{types.QueueAttributeNameAll} // a standard queue refuses the names that FIFO queues have
	out, err := c.api.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: e.address.url(queue), AttributeNames: all}, x.use)
	if err != nil {
		return nil, response{sent: x.sent, status: x.status, err: err}
	}
	return out.Attributes, response{sent: true}
}
