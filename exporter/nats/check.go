package nats

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// unfitError means that a stream may take an item twice. Test with errors.As.
type unfitError struct{ what, fix string }

func (e *unfitError) Error() string { return e.what + ": " + e.fix }

// fit returns an *unfitError if a stream may forget identifiers within the window that the settings promise.
func (s *Settings) fit(c *jetstream.StreamConfig) error {
	const instead = "use a stream that keeps them, or set consumers_dedupe if all consumers ignore identifiers that they have seen"
	switch {
	case s.ConsumersDedupe:
		return nil
	case c.Duplicates < s.DuplicateWindow:
		return &unfitError{
			fmt.Sprintf("stream %s ignores repeated identifiers for %s only", c.Name, units.Duration(c.Duplicates)),
			fmt.Sprintf("nats stream edit %s --dupe-window %s", c.Name, units.Duration(s.DuplicateWindow)),
		}
	case c.Retention != jetstream.LimitsPolicy:
		return &unfitError{fmt.Sprintf("stream %s removes consumed messages, and forgets their identifiers when the server restarts", c.Name), instead}
	case c.Storage != jetstream.FileStorage:
		return &unfitError{fmt.Sprintf("stream %s loses its messages and their identifiers when the server restarts", c.Name), instead}
	}
	return nil
}

// Check implements exporter.Checked.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	c, err := e.connected(ctx)
	var unfit *unfitError
	switch {
	case errors.As(err, &unfit):
		return []exporter.Finding{{What: unfit.what, Fix: unfit.fix}}
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return []exporter.Finding{{What: "there is no stream " + e.settings.Stream, Fix: "create it, or correct stream"}}
	case err != nil:
		return []exporter.Finding{{What: "the stream can't be reached: " + sanitize.Detail(err.Error()), Fix: "check servers, the credentials and their permissions"}}
	}
	subject := strings.Replace(e.settings.Subject, tenant, "*", 1)
	if name, err := c.js.StreamNameBySubject(ctx, subject); errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && name != e.settings.Stream {
		return []exporter.Finding{{What: fmt.Sprintf("stream %s doesn't take the subject %s", e.settings.Stream, subject), Fix: "correct subject, or add it to the stream"}}
	}
	found := []exporter.Finding{{Severity: exporter.OK, What: fmt.Sprintf("stream %s takes items at %s", e.settings.Stream, c.ConnectedUrlRedacted())}}
	config := &c.stream.Config
	if full := config.MaxMsgs > 0 || config.MaxBytes > 0 || config.MaxMsgsPerSubject > 0; full && config.Discard == jetstream.DiscardOld && !e.settings.ConsumersDedupe {
		found = append(found, exporter.Finding{
			Severity: exporter.Warning,
			What:     fmt.Sprintf("when stream %s is full, it drops its oldest messages, and after a restart also their identifiers", config.Name),
			Fix:      fmt.Sprintf("nats stream edit %s --discard new, or give it room for all messages of %s", config.Name, units.Duration(e.settings.DuplicateWindow)),
		})
	}
	if config.Replicas < 3 {
		found = append(found, exporter.Finding{
			Severity: exporter.Warning, What: fmt.Sprintf("stream %s has %d replicas: accepted items are lost with a disk", config.Name, config.Replicas),
			Fix: fmt.Sprintf("nats stream edit %s --replicas 3", config.Name),
		})
	}
	return found
}
