package sqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/smithy-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// response is what became of a request, or of one of its messages.
type response struct {
	sent   bool   // the request may have left
	status int    // of a request that has failed as a whole; 0 if there was no response
	id     string // of the message, if SQS has taken it
	err    error  // otherwise
}

var (
	errTooLarge = errors.New("it has more than 1 MiB with its attributes")
	errNoText   = errors.New("the payload isn't UTF-8")
)

// These codes say that the trouble is with one queue. If an item has selected that, it is the item's.
const (
	codeMissing   = "no_queue"
	codeForbidden = "queue_forbidden"
	codeKey       = "kms_refused"
)

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all. SQS has two names for many errors: that of its JSON protocol, and the older one, which the SDK prefers.
var rules = verdict.Table[response]{
	{"taken", func(r *response) bool { return r.err == nil },
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},

	// Nothing has left.
	{"the message is too large", is(errTooLarge),
		exporter.Rejected, exporter.NotCalled, machine.Counted, "too_large"},
	{"SQS takes only text", is(errNoText),
		exporter.Rejected, exporter.NotCalled, machine.Counted, "message_invalid"},
	{"weir cancelled the attempt before sending", func(r *response) bool { return !r.sent && errors.Is(r.err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
	{"give weir credentials and a region", is(errNoAccess),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "no_credentials"},
	{"not sent, because weir couldn't connect", func(r *response) bool { return !r.sent },
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},

	// Whatever it calls it, a server in trouble may have stored the message.
	{"SQS had an internal error", func(r *response) bool { return r.status >= 500 && !throttled(r) },
		exporter.Retry, exporter.Unreachable, machine.Counted, "server_error"},

	// Refused before the messages were looked at.
	{"correct the credentials, the region or the clock", named("InvalidClientTokenId", "UnrecognizedClient", "InvalidAccessKeyId",
		"SignatureDoesNotMatch", "InvalidSignature", "IncompleteSignature", "MissingAuthenticationToken", "ExpiredToken", "RequestExpired",
		"InvalidSecurity", "OptInRequired"),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "unauthorized"},
	{"allow sqs:SendMessage for weir's AWS role or user", named("AccessDenied", "NotAuthorized"),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, codeForbidden},
	{"enable the queue's KMS key, and allow kms:GenerateDataKey and kms:Decrypt", named("KmsAccessDenied", "KmsDisabled", "KmsInvalidKeyUsage",
		"KmsInvalidState", "KmsNotFound", "KmsOptInRequired"),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, codeKey},
	{"create the queue, or correct its name", named("QueueDoesNotExist", "NonExistentQueue", "InvalidAddress"),
		exporter.Retry, exporter.Unreachable, machine.Unsent, codeMissing},

	{"too many requests", throttled,
		exporter.Retry, exporter.RateLimited, machine.Waived, "throttled"},
	{"a proxy or gateway in front of SQS refused the request",
		status(http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired),
		exporter.Retry, exporter.Unauthorized, machine.Waived, "unauthorized"},

	// This message, if it was alone or the error names it.
	{"the message is too large", func(r *response) bool {
		return named("BatchRequestTooLong")(r) || r.status == http.StatusRequestEntityTooLarge
	},
		exporter.Rejected, exporter.Healthy, machine.Counted, "too_large"},
	{"SQS refuses the message", named("InvalidMessageContents", "InvalidParameterValue", "InvalidAttributeValue"),
		exporter.Rejected, exporter.Healthy, machine.Counted, "message_invalid"},

	// Perhaps stored.
	{"weir stopped waiting for the response", is(context.Canceled),
		exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
	{"no response in time", is(context.DeadlineExceeded),
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
	{"SQS had an internal error", named("InternalError", "InternalFailure", "ServiceUnavailable"),
		exporter.Retry, exporter.Unreachable, machine.Counted, "server_error"},
	{"the connection was lost, or weir didn't understand the response", verdict.Always[response],
		exporter.Retry, exporter.Unreachable, machine.Counted, "no_acknowledgement"},
}

func is(target error) func(*response) bool {
	return func(r *response) bool { return errors.Is(r.err, target) }
}

func status(codes ...int) func(*response) bool {
	return func(r *response) bool { return slices.Contains(codes, r.status) }
}

func throttled(r *response) bool {
	return r.status == http.StatusTooManyRequests || named("RequestThrottled", "Throttling", "KmsThrottled", "KmsThrottling", "OverLimit")(r)
}

// spelling removes what differs between the names of one error, such as KMS.DisabledException and KmsDisabled.
// ElasticMQ puts a namespace before each name.
var spelling = strings.NewReplacer("com.amazonaws.sqs#", "", "AWS.SimpleQueueService.", "", "KMS.", "Kms", "Exception", "")

// named covers the errors with one of these names.
func named(names ...string) func(*response) bool {
	return func(r *response) bool {
		api, ok := errors.AsType[smithy.APIError](r.err)
		return ok && slices.Contains(names, spelling.Replace(api.ErrorCode()))
	}
}

// cause returns the error without the SDK's preamble, and only its first line: the others may quote a session's token.
func (r *response) cause() string {
	err := r.err
	if operation, ok := errors.AsType[*smithy.OperationError](err); ok {
		err = operation.Err
	}
	text := err.Error()
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		text = api.ErrorCode() + ": " + api.ErrorMessage()
	} else if inner := errors.Unwrap(err); inner != nil && err != r.err {
		text = inner.Error()
	}
	if text, _, _ = strings.Cut(text, "\n"); r.status != 0 {
		return fmt.Sprintf("status %d: %s", r.status, text)
	}
	return text
}

// classify returns the outcome that a response means for an entry.
func (e *Exporter) classify(n *entry, r response) exporter.Outcome {
	o := verdict.Mendable(rules.Of(r))
	if e.route.Varies() && slices.Contains([]string{codeMissing, codeForbidden, codeKey}, o.Code) {
		return route.Hold(n.item, exporter.Healthy, o.Code, fmt.Sprintf("SQS refuses messages for the queue %s: %s",
			n.queue, o.Detail))
	}
	o.Ref = r.id
	if r.err != nil {
		o.Detail = sanitize.Answer(o.Detail + ": " + r.cause())
	}
	// SQS rejects only what it can't carry, such as a message above the queue's own MaximumMessageSize.
	if n.enveloped && o.Kind == exporter.Rejected && n.item.FirstAttempt {
		o.Kind = exporter.Quarantined
	}
	return o
}

// Codes implements exporter.Coded.
func (*Exporter) Codes() []string {
	return rules.Codes(envelope.Codes(route.CodeUnlisted)...)
}
