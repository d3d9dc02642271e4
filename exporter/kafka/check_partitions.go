package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/crash"
)

// judgePartitions reports the partitions that take no records at this moment.
func (t *topicInfo) judgePartitions(r *risk.Report) {
	needed, _ := strconv.Atoi(t.settings["min.insync.replicas"]) // 0 if the brokers don't report it
	var leaderless, outOfSync []int32
	for _, p := range t.partitions {
		switch {
		case p.Leader < 0:
			leaderless = append(leaderless, p.Partition)
		case len(p.ISR) < min(needed, len(p.Replicas)):
			outOfSync = append(outOfSync, p.Partition)
		}
	}
	fix := "start the brokers that have the missing replicas: kafka-topics.sh --describe --topic " + t.name + " names them"
	if len(leaderless) > 0 {
		r.Fail(fix, "topic %s has no leader for %s, so items for it wait", t.name, partitionList(leaderless))
	}
	if len(outOfSync) > 0 {
		r.Fail(fix, "topic %s has fewer replicas in sync than its min.insync.replicas of %d for %s, so items for it wait",
			t.name, needed, partitionList(outOfSync))
	}
}

// partitionList names some partitions, as in "partitions 1, 4".
func partitionList(partitions []int32) string {
	const most = 10
	slices.Sort(partitions)
	if len(partitions) == 1 {
		return fmt.Sprint("partition ", partitions[0])
	}
	var numbers []string
	for _, p := range partitions[:min(most, len(partitions))] {
		numbers = append(numbers, fmt.Sprint(p))
	}
	list := "partitions " + strings.Join(numbers, ", ")
	if len(partitions) > most {
		list += fmt.Sprintf(" and %d more", len(partitions)-most)
	}
	return list
}

// checkLeaders reports the leaders that weir can't reach. The cluster names a dead broker as a leader for several seconds,
// and for ever if only weir can't reach the broker's address.
func checkLeaders(ctx context.Context, c *cluster, found *kmsg.MetadataResponse, r *risk.Report) {
	leads := map[int32]bool{}
	for _, t := range found.Topics {
		for _, p := range t.Partitions {
			leads[p.Leader] = true
		}
	}
	errs := make([]error, len(found.Brokers))
	var pings crash.Group
	for i, b := range found.Brokers {
		if leads[b.NodeID] {
			pings.Go(func() { errs[i] = c.broker(addressOf(b)).ping(ctx, reachTime) })
		}
	}
	pings.Wait()
	for i, err := range errs {
		if err != nil {
			r.Fail("check that it runs, and that this machine reaches the address in its advertised.listeners",
				"weir can't reach broker %d, so items for the partitions that it leads wait: %s", found.Brokers[i].NodeID, err)
		}
	}
}
