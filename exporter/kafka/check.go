package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/units"
)

var _ exporter.Broker = (*Exporter)(nil)

// Stores implements exporter.Broker.
func (*Exporter) Stores() {}

// Check implements exporter.Checked. It logs in, and reads the partitions and settings of each topic.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	c := newCluster(&e.settings, e.open) // the lane's own connections wouldn't show that the password still works
	defer c.close()
	c.login = e.cluster.login
	names := e.settings.route().Names()
	request := metadataRequest(names)
	request.IncludeTopicAuthorizedOperations = true
	found, err := c.describe(ctx, request)
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		c.distrustLogin()
	}
	if err != nil {
		return risk.Failed("check the network, and kafka.brokers, tls, sasl, "+e.settings.credentials(),
			"weir can't connect or log in to any broker: %v", err)
	}
	var r risk.Report
	for _, name := range names {
		t := topicInfo{name: name}
		if err := t.readReplicas(found); err != nil {
			r.Fail("create it, or correct kafka.topic or weir's permissions", "the topic %s can't be used: %s", name, err)
			continue
		}
		err := t.readSettings(ctx, c)
		t.judgePartitions(&r)
		t.judge(&r)
		switch {
		case err != nil:
			r.Skip("give weir the permission DescribeConfigs on the topic", "whether topic %s loses records, since its settings can't be read: %s", name, err)
		case len(t.unknown) > 0:
			r.Skip("look them up in the service's documentation", "%s of topic %s, which the brokers don't report", strings.Join(t.unknown, ", "), name)
		}
	}
	checkLeaders(ctx, c, found, &r)
	return r.Or("the brokers have %s, and no setting there loses records", strings.Join(names, ", "))
}

// topicInfo is what the brokers say of a topic.
type topicInfo struct {
	name       string
	partitions []kmsg.MetadataResponseTopicPartition
	replicas   int // of the partition that has the fewest
	settings   map[string]string
	unknown    []string // settings that judge has missed
}

// readReplicas returns an error if weir can't write to the topic.
func (t *topicInfo) readReplicas(response *kmsg.MetadataResponse) error {
	found := findTopic(response, t.name)
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return err
	}
	// A bit for each operation. Brokers that don't tell leave it negative, or 0.
	if may := found.AuthorizedOperations; may > 0 && may&(1<<kmsg.ACLOperationWrite|1<<kmsg.ACLOperationAll) == 0 {
		return kerr.TopicAuthorizationFailed
	}
	t.partitions = found.Partitions
	t.replicas = math.MaxInt
	for _, partition := range found.Partitions {
		t.replicas = min(t.replicas, len(partition.Replicas))
	}
	return nil
}

func (t *topicInfo) readSettings(ctx context.Context, c *cluster) error {
	response, err := ask(ctx, c, func(ctx context.Context, to kmsg.Requestor) (*kmsg.DescribeConfigsResponse, error) {
		request := kmsg.NewPtrDescribeConfigsRequest()
		request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name}}
		return request.RequestWith(ctx, to)
	})
	if err != nil {
		return err
	}
	t.settings = map[string]string{}
	for _, resource := range response.Resources {
		if err := kerr.ErrorForCode(resource.ErrorCode); err != nil {
			return err
		}
		for _, c := range resource.Configs {
			if c.Value != nil {
				t.settings[c.Name] = *c.Value
			}
		}
	}
	return nil
}

// text returns a setting, or notes that it is unknown.
func (t *topicInfo) text(name string) string {
	value, known := t.settings[name]
	if !known {
		t.unknown = append(t.unknown, name)
	}
	return value
}

// number returns a setting, or notes that it is unknown and returns -1, which is Kafka's "no limit".
func (t *topicInfo) number(name string) int64 {
	n, err := strconv.ParseInt(t.settings[name], 10, 64)
	if err != nil {
		t.unknown = append(t.unknown, name)
		return -1
	}
	return n
}

// judge reports how the topic loses records.
func (t *topicInfo) judge(r *risk.Report) {
	set := func(setting string) string { return fmt.Sprintf("set %s on topic %s", setting, t.name) }
	const replicate = "give the topic 3 replicas, and set its min.insync.replicas to 2"
	switch least := t.number("min.insync.replicas"); {
	case int64(t.replicas) < least:
		r.Fail(replicate, "topic %s has %s, but min.insync.replicas is %d: newer brokers confirm records with fewer copies than that, and older ones refuse all",
			t.name, units.Plural(t.replicas, "replica"), least)
	case least == 1 || t.replicas == 1:
		r.Warn(replicate, "topic %s acknowledges a record once a single replica has it, so a failover may lose accepted items",
			t.name)
	}
	if strings.EqualFold(t.text("unclean.leader.election.enable"), "true") && t.replicas > 1 {
		r.Warn(set("unclean.leader.election.enable=false"), "a replica of topic %s that lacks accepted items may become "+
			"its leader, and those items are then lost", t.name)
	}
	policy := t.text("cleanup.policy")
	if strings.Contains(policy, "compact") {
		r.Warn(set("cleanup.policy=delete")+", unless consumers need only the last item of each key",
			"topic %s is compacted: of the items with the same order_key or tenant, it keeps only the last", t.name)
	}
	if !strings.Contains(policy, "delete") && !slices.Contains(t.unknown, "cleanup.policy") {
		return // the limits don't apply
	}
	if ms := t.number("retention.ms"); ms >= 0 {
		r.Expires(set("retention.ms=604800000"), "topic "+t.name, ms)
	}
	if size := t.number("retention.bytes"); size >= 0 {
		r.Warn(set("retention.bytes=-1"), "topic %s drops the oldest records of a partition beyond %s, read or not", t.name, units.Bytes(size))
	}
}
