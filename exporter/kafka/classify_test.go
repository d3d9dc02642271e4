package kafka

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

func TestClassify(t *testing.T) {
	const refusal, mayBeStored = true, false
	codes := new(Exporter).Codes()
	for _, tt := range []struct {
		err     error
		code    string
		kind    exporter.Kind
		health  exporter.Health
		refusal bool
	}{
		{fmt.Errorf("partition 1: %w", kerr.MessageTooLarge), "message_too_large", exporter.Rejected, exporter.Healthy, refusal},
		{kerr.RecordListTooLarge, "record_list_too_large", exporter.Rejected, exporter.Healthy, refusal},
		{kerr.InvalidRecord, "invalid_record", exporter.Rejected, exporter.Healthy, refusal},
		{kerr.ThrottlingQuotaExceeded, "throttling_quota_exceeded", exporter.Retry, exporter.RateLimited, refusal},
		{kerr.PolicyViolation, "policy_violation", exporter.Retry, exporter.RateLimited, refusal},
		{kerr.SaslAuthenticationFailed, "sasl_authentication_failed", exporter.Retry, exporter.Unauthorized, refusal},
		{kerr.TopicAuthorizationFailed, "topic_authorization_failed", exporter.Retry, exporter.Unauthorized, refusal},
		{kerr.ClusterAuthorizationFailed, "cluster_authorization_failed", exporter.Retry, exporter.Unauthorized, refusal},
		{kerr.UnknownTopicOrPartition, "unknown_topic_or_partition", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.UnsupportedForMessageFormat, "unsupported_for_message_format", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.NotEnoughReplicas, "not_enough_replicas", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.OutOfOrderSequenceNumber, "out_of_order_sequence_number", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.UnknownProducerID, "unknown_producer_id", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.InvalidProducerEpoch, "invalid_producer_epoch", exporter.Retry, exporter.Unreachable, refusal},
		{kerr.CorruptMessage, "corrupt_message", exporter.Retry, exporter.Unreachable, refusal},
		{context.Canceled, "cancelled", exporter.Retry, exporter.NotCalled, mayBeStored},
		{context.DeadlineExceeded, "timeout", exporter.Retry, exporter.Unreachable, mayBeStored},
		{kerr.NotEnoughReplicasAfterAppend, "not_enough_replicas_after_append", exporter.Retry, exporter.Unreachable, mayBeStored},
		{kerr.NotLeaderForPartition, "not_leader_for_partition", exporter.Retry, exporter.Unreachable, mayBeStored},
		{kerr.KafkaStorageError, "kafka_storage_error", exporter.Retry, exporter.Unreachable, mayBeStored},
		{kerr.RequestTimedOut, "request_timed_out", exporter.Retry, exporter.Unreachable, mayBeStored},
		{kerr.ErrorForCode(9999), "unknown_server_error", exporter.Retry, exporter.Unreachable, mayBeStored},
		{errAway, "connection_lost", exporter.Retry, exporter.Unreachable, mayBeStored},
		{io.EOF, "connection_lost", exporter.Retry, exporter.Unreachable, mayBeStored},
	} {
		if got := ruleFor(tt.err).refusal; got != tt.refusal {
			t.Errorf("%v: refusal is %v", tt.err, got)
		}
		doubtful := classify(tt.err, true)
		if doubtful.Kind != exporter.Retry || doubtful.Cost != machine.Counted || doubtful.Health != tt.health || doubtful.Code != tt.code {
			t.Errorf("%v, after a try that may have been stored: got %+v", tt.err, doubtful)
		}
		certain := classify(tt.err, false)
		if certain.Kind != tt.kind || (certain.Cost == machine.Unsent) != (tt.kind == exporter.Retry) || certain.Health != tt.health {
			t.Errorf("%v, with nothing stored: got %+v", tt.err, certain)
		}
		if !slices.Contains(codes, doubtful.Code) || !slices.Contains(codes, certain.Code) {
			t.Errorf("%v: %s or %s isn't among the codes", tt.err, doubtful.Code, certain.Code)
		}
	}
}
