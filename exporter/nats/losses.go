package nats

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/units"
)

// judge reports how a stream loses or refuses messages.
func judge(r *risk.Report, c *jetstream.StreamConfig) {
	set := func(setting string) string { return fmt.Sprintf("set %s on stream %s", setting, c.Name) }
	anew := func(setting string) string { return fmt.Sprintf("create stream %s anew, %s", c.Name, setting) }
	if c.Sealed || c.AllowMsgCounter {
		r.Fail("use another stream", "stream %s is sealed or holds counters, so it refuses all items", c.Name)
	}
	if c.NoAck {
		r.Fail(set("no_ack: false"), "stream %s has no_ack: weir never learns whether an item was stored, and each becomes uncertain", c.Name)
	}
	if c.PersistMode == jetstream.AsyncPersistMode {
		r.Warn(anew("without persist_mode"), "stream %s has persist_mode async: it acknowledges messages before it writes them, so a crash of the server loses accepted items", c.Name)
	}
	if c.Storage == jetstream.MemoryStorage {
		r.Add(failsIf(c.Replicas == 1), anew("with storage: file"), "stream %s is in memory: it loses its messages when its servers restart", c.Name)
	}
	if c.Replicas < 3 {
		r.Warn(set("num_replicas: 3"), "stream %s has %s: accepted items may be lost with a disk", c.Name, units.Plural(c.Replicas, "replica"))
	}
	if c.MaxAge > 0 {
		r.Expires(set("max_age to several days"), "stream "+c.Name, c.MaxAge.Milliseconds())
	}
	unread := c.Retention != jetstream.LimitsPolicy // it holds nothing else
	if (c.MaxMsgs > 0 || c.MaxBytes > 0) && c.Discard == jetstream.DiscardOld {
		r.Add(failsIf(unread), set("discard: new"), "when stream %s is full, it drops its oldest messages, read or not, and after a restart also their identifiers", c.Name)
	}
	if c.MaxMsgsPerSubject > 0 && !c.DiscardNewPerSubject { // discard: new alone doesn't apply to this limit
		r.Add(failsIf(unread || c.MaxMsgsPerSubject == 1), set("max_msgs_per_subject: -1, or discard: new and discard_new_per_subject: true"),
			"stream %s keeps only the last %s of each subject, read or not", c.Name, units.Plural(c.MaxMsgsPerSubject, "message"))
	}
	if c.AllowRollup {
		r.Warn(set("allow_rollup_hdrs: false"), "stream %s allows rollups: a message of any other publisher can erase it", c.Name)
	}
}

// failsIf returns the severity of a loss that is certain, or not.
func failsIf(certain bool) exporter.Severity {
	if certain {
		return exporter.Error
	}
	return exporter.Warning
}

// interest reports the subjects for which no consumer waits: a stream with interest retention acknowledges their messages,
// and stores none.
func (e *Exporter) interest(ctx context.Context, r *risk.Report, stream *jetstream.StreamInfo, subjects []string) {
	name := stream.Config.Name
	const fix = "create a durable consumer for it, without inactive_threshold, or use a stream with retention: limits"
	consumers, err := e.consumers(ctx)
	switch {
	case err != nil && stream.State.Consumers > 0:
		r.Skip("let weir publish to $JS.API.CONSUMER.LIST."+name, "whether a consumer of stream %s is interested in each subject: %s", name, err)
		return
	case len(consumers) > 0 && stream.Config.SubjectTransform != nil:
		r.Skip("compare their filters with the transformed subjects", "whether a consumer of stream %s is interested in each subject, since the stream transforms them", name)
		return
	}
	var all, lasting []string
	for _, c := range consumers {
		filters := c.FilterSubjects
		if c.FilterSubject != "" {
			filters = []string{c.FilterSubject}
		} else if len(filters) == 0 {
			filters = []string{">"}
		}
		if all = append(all, filters...); c.InactiveThreshold == 0 {
			lasting = append(lasting, filters...)
		}
	}
	for _, subject := range subjects {
		switch {
		case !covered(subject, all):
			r.Fail(fix, "stream %s has interest retention, and no consumer for all of %s: it acknowledges those items and drops them", name, subject)
		case !covered(subject, lasting):
			r.Warn(fix, "stream %s has interest retention, and drops the items at %s once their consumers have been away for a while", name, subject)
		}
	}
}

// consumers returns those of the stream. It has a connection of its own, since a forbidden request ends that.
func (e *Exporter) consumers(ctx context.Context) (all []jetstream.ConsumerConfig, err error) {
	conn, err := e.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	stream, err := js.Stream(ctx, e.settings.Stream)
	if err != nil {
		return nil, because(conn, err)
	}
	list := stream.ListConsumers(ctx)
	for c := range list.Info() {
		all = append(all, c.Config)
	}
	if err := list.Err(); err != nil {
		return nil, because(conn, err)
	}
	return all, nil
}
