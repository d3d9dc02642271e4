package kafka

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Check implements exporter.Checked. It logs in, and asks for the topic and how many replicas confirm a record.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	p, err := e.connect(ctx)
	if err != nil {
		return []exporter.Finding{{What: "no broker lets weir in: " + sanitize.Detail(err.Error()), Fix: "check the network, and kafka.brokers, tls, sasl, user and password"}}
	}
	defer p.close()
	topic := e.settings.Topic
	ask := kmsg.NewPtrMetadataRequest()
	ask.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	found, err := ask.RequestWith(ctx, p.client)
	if err == nil && len(found.Topics) == 1 {
		err = kerr.ErrorForCode(found.Topics[0].ErrorCode)
	}
	if err != nil {
		return []exporter.Finding{{What: fmt.Sprintf("the topic %s can't be used: %s", topic, sanitize.Detail(err.Error())), Fix: "create it, or correct kafka.topic or weir's permissions"}}
	}
	if n, known := p.replicas(ctx, topic); known && n < 2 {
		return []exporter.Finding{{
			Severity: exporter.Warning,
			What:     fmt.Sprintf("a single replica confirms the records of %s: a failover may lose accepted items", topic),
			Fix:      "set the topic's min.insync.replicas to 2, with 3 replicas",
		}}
	}
	return []exporter.Finding{{Severity: exporter.OK, What: "the brokers have the topic " + topic}}
}

// replicas returns how many replicas confirm a record at least. weir may lack the permission to know.
func (p *producer) replicas(ctx context.Context, topic string) (n int, known bool) {
	const name = "min.insync.replicas"
	ask := kmsg.NewPtrDescribeConfigsRequest()
	ask.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{name}}}
	found, err := ask.RequestWith(ctx, p.client)
	if err != nil {
		return 0, false
	}
	for _, r := range found.Resources {
		for _, c := range r.Configs {
			if c.Name == name && c.Value != nil {
				n, err := strconv.Atoi(*c.Value)
				return n, err == nil
			}
		}
	}
	return 0, false
}
