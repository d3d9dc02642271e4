package nats

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
)

var _ exporter.Broker = (*Exporter)(nil)

// Stores implements exporter.Broker.
func (*Exporter) Stores() {}

// Check implements exporter.Checked. It reads the stream's configuration anew.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	c, err := e.reread(ctx)
	var unfit *unfitError
	switch {
	case errors.As(err, &unfit):
		return risk.Failed(unfit.fix, "%v", unfit.what)
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return risk.Failed("create the stream, or correct nats.stream", "there is no stream %v", e.settings.Stream)
	case err != nil:
		return risk.Failed("check nats.servers, the credentials and their permissions",
			"the stream can't be reached: %v", err)
	}
	var r risk.Report
	config := &c.stream.Config
	subjects := e.settings.subjects()
	for _, subject := range subjects {
		switch {
		case covered(subject, config.Subjects):
		case slices.ContainsFunc(config.Subjects, func(filter string) bool { return matches(filter, subject, true) }):
			r.Warn("add it to the stream's subjects", "stream %s takes the subject %s only for some tenants", config.Name, subject)
		default:
			r.Fail("correct nats.subject, or add the subject to the stream", "stream %s doesn't take the subject %s", config.Name, subject)
		}
	}
	judge(&r, config)
	if config.Retention == jetstream.InterestPolicy {
		e.interest(ctx, &r, c.stream, subjects)
	}
	return r.Or("stream %s takes items at %s, and no setting there loses them", config.Name, c.ConnectedUrlRedacted())
}

// subjects returns all that the lane may send to, with * for a token that the tenant decides.
func (s *Settings) subjects() []string {
	all := s.route().Names()
	for i, subject := range all {
		tokens := strings.Split(subject, ".")
		for j, token := range tokens {
			if strings.Contains(token, tenant) {
				tokens[j] = "*"
			}
		}
		all[i] = strings.Join(tokens, ".")
	}
	return all
}
