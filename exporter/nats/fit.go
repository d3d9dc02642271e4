package nats

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// unfitError means that a stream may take an item twice. Test with errors.As.
type unfitError struct{ what, fix string }

func (e *unfitError) Error() string { return e.what + ": " + e.fix }

// fit returns an *unfitError if a stream may forget identifiers within the window that the settings promise.
func (s *Settings) fit(c *jetstream.StreamConfig) error {
	const instead = "use a stream with retention: limits and storage: file, or set consumers_dedupe if all consumers " +
		"ignore identifiers that they have seen"
	switch {
	case s.ConsumersDedupe:
		return nil
	case c.Duplicates < s.DuplicateWindow:
		return &unfitError{
			fmt.Sprintf("stream %s recognises duplicates for only %s, but the lane may resend for longer", c.Name, units.Duration(c.Duplicates)),
			fmt.Sprintf("nats stream edit %s --dupe-window %s", sanitize.Argument(c.Name), units.Duration(s.DuplicateWindow)),
		}
	case c.Retention != jetstream.LimitsPolicy:
		return &unfitError{fmt.Sprintf("stream %s removes consumed messages, and forgets their identifiers when the server restarts", c.Name), instead}
	case c.Storage != jetstream.FileStorage:
		return &unfitError{fmt.Sprintf("stream %s loses its messages and their identifiers when the server restarts", c.Name), instead}
	}
	return nil
}
