package kafka

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk/risktest"
)

// The topic on the page passes, and each change that loses records is named.
func TestTopicsThatLoseRecords(t *testing.T) {
	command := risktest.Block(t, "kafka.md", "sh")
	documented := map[string]string{}
	for _, m := range regexp.MustCompile(`--config (\S+)=(\S+)`).FindAllStringSubmatch(command, -1) {
		documented[m[1]] = m[2]
	}
	replicas, err := strconv.ParseInt(regexp.MustCompile(`--replication-factor (\d+)`).FindStringSubmatch(command)[1], 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(3))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	cases := map[string]struct {
		change map[string]string // "": the brokers don't report it
		want   []string
	}{
		"documented": {nil, []string{"ok no setting there loses"}},
		"few":        {nil, []string{"fail has 1 replica, but min.insync.replicas is 2"}},
		"leader":     {map[string]string{"min.insync.replicas": "1"}, []string{"warn a single replica"}},
		"unclean":    {map[string]string{"unclean.leader.election.enable": "true"}, []string{"warn may become its leader"}},
		"compact":    {map[string]string{"cleanup.policy": "compact", "retention.ms": "1"}, []string{"warn is compacted"}},
		"both":       {map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "1000"}, []string{"warn is compacted", "fail after 1s"}},
		"lazy":       {map[string]string{"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"}, []string{"warn is compacted"}},
		"brief":      {map[string]string{"retention.ms": "3600000"}, []string{"warn after 1h"}},
		"small":      {map[string]string{"retention.bytes": "1048576"}, []string{"warn oldest records"}},
		"silent":     {map[string]string{"min.insync.replicas": ""}, []string{"skip min.insync.replicas of topic silent"}},
		"secret":     {nil, []string{"skip TOPIC_AUTHORIZATION_FAILED"}},
	}
	c.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) { // this broker knows only some of them
		c.KeepControl()
		name := r.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceName
		resource, settings := kmsg.DescribeConfigsResponseResource{ResourceName: name}, maps.Clone(documented)
		maps.Copy(settings, cases[name].change)
		if name == "secret" {
			resource.ErrorCode, settings = kerr.TopicAuthorizationFailed.Code, nil
		}
		for name, value := range settings {
			if value != "" {
				resource.Configs = append(resource.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value})
			}
		}
		response := r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		response.Resources = append(response.Resources, resource)
		return response, nil, true
	})
	s := Defaults()
	s.Brokers, s.Topic, s.Kinds = c.ListenAddrs(), "{kind}", []string{"absent", "documented", "compact"}
	all := connect(t, s)
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	for name, tt := range cases {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 2, ReplicationFactor: int16(replicas)}}
		if name == "few" {
			create.Topics[0].ReplicationFactor = 1
		}
		if _, err := create.RequestWith(t.Context(), admin); err != nil {
			t.Fatal(err)
		}
		s.Topic, s.Kinds = name, nil
		risktest.Expect(t, connect(t, s).Check(t.Context()), tt.want...)
	}
	risktest.Expect(t, all.Check(t.Context()), "fail topic absent can't be used", "warn topic compact is compacted")
}

// A user who may see a topic, but not write to it, delivers nothing.
func TestCheckNeedsThePermissionToWrite(t *testing.T) {
	describe := kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: topic, Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationDescribe, Allow: true}
	s := newFake(t, kfake.EnableACLs(), kfake.User("PLAIN", "reader", secret, describe)).settings()
	s.User = "reader"
	risktest.Expect(t, connect(t, s).Check(t.Context()), "fail TOPIC_AUTHORIZATION_FAILED")
}

// A topic that takes no records at this moment fails the check, which names the partitions and the cause.
func TestCheckOfPartitionsThatAreDown(t *testing.T) {
	c := newTrio(t)
	err := c.CreateTopic("safe", 6, map[string]string{"min.insync.replicas": "2", "retention.ms": "-1"})
	if err != nil {
		t.Fatal(err)
	}
	e := c.exporter(t, func(s *Settings) { s.Topic = "safe" })
	expect := func(want ...string) {
		t.Helper()
		failures := slices.DeleteFunc(e.Check(t.Context()), func(f exporter.Finding) bool { return f.Severity != exporter.Error })
		risktest.Expect(t, failures, want...)
	}
	c.editMetadata(func(found *kmsg.MetadataResponseTopic) { found.Partitions[1].ISR = []int32{0, 1} })
	expect()
	c.editMetadata(func(found *kmsg.MetadataResponseTopic) {
		found.Partitions[4].Leader = -1
		found.Partitions[1].ISR = []int32{1}
		found.Partitions[2].ISR = []int32{2}
	})
	expect("fail topic safe has no leader for partition 4,", "fail fewer replicas in sync than its min.insync.replicas of 2 for partitions 1, 2,")
	c.editMetadata(func(found *kmsg.MetadataResponseTopic) { found.Partitions[0].Leader = 1 })
	c.proxies[1].Close()
	expect("fail weir can't reach broker 1")
}
