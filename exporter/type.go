package exporter

import (
	"context"
	"io"
	"log/slog"
	"time"
)

// Type is a kind of lane. A lane selects it with `type: NAME`, and has its settings in a section of that name:
//
//	lanes:
//	  hooks:
//	    type: webhook
//	    webhook:
//	      url: https://example.com/usage
type Type struct {
	// Name has the form of a lane's name: letters from a to z, digits and _.
	Name string
	// Settings returns a lane's settings with their defaults.
	Settings func() Settings
}

// Settings are those of one lane: a pointer to a struct. The fields with a yaml tag are its keys, and their comments the
// text of the reference. A field is a string, a bool, an int, a float64, an int64 (a size in bytes), a time.Duration (more
// than 0), a time.Time, a []string, a Secret, or a struct of such fields, which may also stand in a map by name. The tag
// oneof lists the words that a string may be.
//
// weir reads unknown keys and wrong values as errors, takes values from WEIR_LANES_<LANE>_<KEY> and --set too, and shows
// them in weir config show. A setting timeout is how long one call may take: weir checks the lease against it.
type Settings interface {
	// Validate returns everything that is wrong, and what to do about it. It connects to nothing.
	Validate() error
	// New returns the lane's exporter. The settings are valid, and secrets have been read. It connects to nothing.
	New(lane Lane) (Exporter, error)
}

// Lane is what an exporter may know of its lane.
type Lane struct {
	Name   string
	Logger *slog.Logger // names the lane in each line
}

// Close closes an exporter that is an io.Closer.
func Close(e Exporter) error {
	if c, ok := e.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// Doubtful are Settings that know of values that are valid, but probably a mistake.
type Doubtful interface {
	Settings
	// Warnings returns them in the form of Validate.
	Warnings() error
}

// Defaulted is a struct in a map of Settings, whose entries have defaults.
type Defaulted interface{ SetDefaults() }

// Forgetful are Settings of a destination that ignores a repeated identifier, but only for some time.
type Forgetful interface {
	Settings
	// Remembers returns that time. weir refuses settings by which it would repeat an item later.
	Remembers() time.Duration
}

// Checked is an Exporter that can find out whether its provider would take items. weir doctor asks it, and so does
// a paused lane that has no item to try.
type Checked interface {
	Exporter
	// Check asks the provider, and sends nothing. It returns at least one finding.
	Check(ctx context.Context) []Finding
}

// Probed is an Exporter that has a cheaper or more exact way than Check to find out whether a lane's pause can end. In
// an outage the lane calls it before each item, up to a few times a second, and sends the item only if it succeeds. A few
// items a minute go without it, mostly the same ones, in case the provider refuses only the check.
type Probed interface {
	Exporter
	// Probe returns nil if the provider answers, and accepts the credentials for sending. It bills nothing. Its
	// error may be a *ProbeError.
	Probe(ctx context.Context) error
}

// Broker is a Checked exporter whose destination stores messages for consumers, and can be set up to lose them after it
// has accepted them. weir run checks it too, at its start and every hour, while it sends. No finding stops the lane.
type Broker interface {
	Checked
	// Stores does nothing: it marks the exporter.
	Stores()
}

// Finding is one result of a check.
type Finding struct {
	Severity Severity
	What     string // what is right or wrong, in one line without secrets
	Fix      string // what to do about it; "" if all is well
}

// Severity says how bad a Finding is.
type Severity uint8

// The severities. The zero Severity is an error, so that nothing passes that wasn't judged.
const (
	Error   Severity = iota // items won't arrive, or arrive wrongly
	Warning                 // works, but will cause trouble
	OK
	Unchecked // weir couldn't find out, so nothing is known
)
