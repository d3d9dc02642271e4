package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// rule says what some errors mean.
type rule struct {
	name   string
	errs   []error // none: all that no other rule names
	kind   exporter.Kind
	health exporter.Health
	cost   machine.Cost // of an attempt that may have arrived; the others are machine.Unsent
}

// rules classify every error of a record. Kafka's own flag "retriable" says nothing of them: it includes answers after which a
// record may be there.
//
// An answer that may be the fault of the topic, of the credentials or of the cluster refuses no item: the breaker pauses the
// lane, and nothing is lost.
var rules = []rule{
	{"the brokers refuse this record", []error{
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.UnsupportedForMessageFormat,
	}, exporter.Rejected, exporter.Healthy, machine.Counted},
	{"not now: Event Hubs calls it a violated policy", []error{kerr.ThrottlingQuotaExceeded, kerr.PolicyViolation},
		exporter.Retry, exporter.RateLimited, machine.Waived},
	{"correct user, password, certificate or the permissions", []error{
		kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
		kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed,
	}, exporter.Retry, exporter.Unauthorized, machine.Waived},
	{"create the topic, or correct its name", []error{kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InvalidTopicException},
		exporter.Retry, exporter.Unreachable, machine.Counted},
	{"given up", []error{context.Canceled},
		exporter.Retry, exporter.NotCalled, machine.Counted},
	{"no answer in time", []error{context.DeadlineExceeded},
		exporter.Retry, exporter.Unreachable, machine.Counted},
	{"the record may be there", []error{
		kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.LeaderNotAvailable,
		kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch, kerr.CorruptMessage, kerr.UnknownServerError,
	}, exporter.Retry, exporter.Unreachable, machine.Counted},
	{"trouble of the cluster, or of the way to it", nil,
		exporter.Retry, exporter.Unreachable, machine.Counted},
}

// noRoom are the codes of a partition that takes nothing for now, while others may: it lacks replicas, or its disk has failed.
var noRoom = []string{code(kerr.NotEnoughReplicas, true), code(kerr.NotEnoughReplicasAfterAppend, true), code(kerr.KafkaStorageError, true)}

// tooLarge are the codes of a record that is refused for its size.
var tooLarge = []string{code(kerr.MessageTooLarge, true), code(kerr.RecordListTooLarge, true)}

func (r *rule) covers(err error) bool {
	return r.errs == nil || slices.ContainsFunc(r.errs, func(known error) bool { return errors.Is(err, known) })
}

// classify returns the outcome that the error of a record means; nil is the brokers' confirmation. sent tells whether the record
// may have left.
func classify(err error, sent bool) exporter.Outcome {
	if err == nil {
		return exporter.Outcome{Kind: exporter.Accepted}
	}
	r := &rules[slices.IndexFunc(rules, func(r rule) bool { return r.covers(err) })]
	o := exporter.Outcome{Kind: r.kind, Health: r.health, Cost: r.cost, Code: code(err, sent), Detail: sanitize.Detail(r.name + ": " + err.Error())}
	o.All = o.Health == exporter.RateLimited
	switch {
	case sent:
	case o.Kind == exporter.Retry:
		o.Cost = machine.Unsent
	default:
		o.Health = exporter.NotCalled
	}
	return o
}

// code names the cause: by Kafka's own name, if it has one.
func code(err error, sent bool) string {
	var own *kerr.Error
	switch {
	case errors.As(err, &own):
		return sanitize.Slug(own.Message)
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case sent:
		return "connection_lost"
	}
	return "unreachable"
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	all := envelope.Codes("connection_lost", "unreachable", route.CodeUnlisted)
	for _, r := range rules {
		for _, err := range r.errs {
			all = append(all, code(err, true))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
