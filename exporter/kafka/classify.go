package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

var (
	// errAway says that weir can't reach a broker, or has given up waiting for it. Its address and the cause follow.
	errAway = errors.New("unavailable broker")
	// errUnanswered says that a response has left a partition out.
	errUnanswered = errors.New("the broker's response doesn't name the partition")
)

// throttleError says that a broker's quota allows no records for a time.
type throttleError struct {
	address string
	rest    time.Duration
}

func (e *throttleError) Error() string {
	return fmt.Sprintf("a quota of %s allows no more records for %s", e.address, units.Duration(e.rest.Round(time.Millisecond)))
}

func (e *throttleError) Unwrap() error { return kerr.ThrottlingQuotaExceeded }

// withExplanation puts the broker's own words before the error of its answer, whose text is general and may be cut off.
func withExplanation(err error, answer kmsg.ProduceResponseTopicPartition) error {
	words := answer.ErrorMessage
	if len(answer.ErrorRecords) > 0 {
		words = cmp.Or(answer.ErrorRecords[0].ErrorMessage, words)
	}
	if words == nil || *words == "" {
		return err
	}
	return fmt.Errorf("%s (%w)", *words, err)
}

// rule says what some errors mean.
type rule struct {
	name   string
	errs   []error // none: all that no other rule names
	kind   exporter.Kind
	health exporter.Health
	// refusal: a broker that answers so hasn't stored the batch. Kafka's own flag "retriable" says nothing of that.
	refusal bool
	// ofPartition: other partitions may work.
	ofPartition bool
}

var (
	// compressionRefusals are the answers of brokers that take no compressed batches. The first is that of Azure Event Hubs.
	compressionRefusals = []error{kerr.UnsupportedForMessageFormat, kerr.UnsupportedCompressionType}
	// producerRefusals are the answers of brokers that have forgotten a producer, or some of its batches.
	producerRefusals = []error{
		kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping,
	}
)

// rules classify every error of a batch.
//
// An answer that may be the fault of the topic, of the credentials or of the cluster rejects no item: the items wait, and
// nothing is lost.
var rules = []rule{
	{
		name: "the brokers refuse this record",
		errs: []error{kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord},
		kind: exporter.Rejected, health: exporter.Healthy, refusal: true,
	},
	{
		name: "the brokers ask for fewer records", // Event Hubs calls it a violated policy
		errs: []error{kerr.ThrottlingQuotaExceeded, kerr.PolicyViolation},
		kind: exporter.Retry, health: exporter.RateLimited, refusal: true,
	},
	{
		name: "correct the credentials or the permissions",
		errs: []error{
			kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
			kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed,
		},
		kind: exporter.Retry, health: exporter.Unauthorized, refusal: true,
	},
	{
		name: "create the topic, or correct its name",
		errs: []error{kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InvalidTopicException},
		kind: exporter.Retry, health: exporter.Unreachable, refusal: true, ofPartition: true,
	},
	{
		name: "start the partition's brokers",
		errs: []error{kerr.LeaderNotAvailable, kerr.NotEnoughReplicas},
		kind: exporter.Retry, health: exporter.Unreachable, refusal: true, ofPartition: true,
	},
	{
		name: "the partition takes no records", // even a broker that is no longer the leader may have stored them before
		errs: []error{kerr.NotLeaderForPartition, kerr.NotEnoughReplicasAfterAppend, kerr.RequestTimedOut, kerr.KafkaStorageError},
		kind: exporter.Retry, health: exporter.Unreachable, ofPartition: true,
	},
	{
		name: "check the broker and the network",
		errs: []error{errAway},
		kind: exporter.Retry, health: exporter.Unreachable, ofPartition: true,
	},
	{
		name: "the brokers refuse the format of weir's batches",
		errs: slices.Concat(compressionRefusals, producerRefusals, []error{kerr.CorruptMessage, kerr.InvalidTimestamp}),
		kind: exporter.Retry, health: exporter.Unreachable, refusal: true,
	},
	{
		name: "weir cancelled the attempt",
		errs: []error{context.Canceled},
		kind: exporter.Retry, health: exporter.NotCalled,
	},
	{
		name: "no answer in time",
		errs: []error{context.DeadlineExceeded},
		kind: exporter.Retry, health: exporter.Unreachable,
	},
	{
		name: "the cluster or the network failed",
		kind: exporter.Retry, health: exporter.Unreachable,
	},
}

// tooLarge are the codes of a record that is refused for its size.
var tooLarge = []string{code(kerr.MessageTooLarge, true), code(kerr.RecordListTooLarge, true)}

func isAny(err error, known []error) bool {
	return slices.ContainsFunc(known, func(known error) bool { return errors.Is(err, known) })
}

func ruleFor(err error) *rule {
	return &rules[slices.IndexFunc(rules, func(r rule) bool { return r.errs == nil || isAny(err, r.errs) })]
}

// classify returns the outcome that the last error of a batch means; nil is the brokers' confirmation. doubtful tells whether
// some try of the batch may have been stored.
func classify(err error, doubtful bool) exporter.Outcome {
	if err == nil {
		return exporter.Outcome{Kind: exporter.Accepted}
	}
	r := ruleFor(err)
	o := exporter.Outcome{Kind: r.kind, Health: r.health, Code: code(err, doubtful), Detail: sanitize.Answer(r.name + ": " + err.Error())}
	o.All = o.Health == exporter.RateLimited
	if throttle, ok := errors.AsType[*throttleError](err); ok {
		o.Pause = throttle.rest
		o.After = throttle.rest
	}
	switch {
	case doubtful:
		o.Kind = exporter.Retry // a refusal proves nothing of an earlier try
	case o.Kind == exporter.Retry:
		o.Cost = machine.Unsent
	}
	return verdict.Mendable(o)
}

// code names the cause: by Kafka's own name, if it has one.
func code(err error, doubtful bool) string {
	var own *kerr.Error
	switch {
	case errors.As(err, &own):
		return sanitize.Slug(own.Message)
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case doubtful:
		return "connection_lost"
	}
	return "unreachable"
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	all := envelope.Codes("connection_lost", "unreachable", route.CodeUnlisted, code(kerr.UnknownServerError, true))
	for _, r := range rules {
		for _, err := range r.errs {
			all = append(all, code(err, true))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
