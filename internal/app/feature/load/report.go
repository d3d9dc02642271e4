package load

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/schollz/progressbar/v3"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// complaints reports the lines of a file that a command doesn't load.
type complaints struct {
	bar    *progressbar.ProgressBar
	stderr kit.Text
	file   *json.Encoder // nil without --errors
	failed error         // the first error from writing to file
}

func (c *complaints) report(r bulk.Refused) {
	c.bar.Clear() //nolint:errcheck // it only draws
	if r.Meter != "" {
		c.stderr.Say("line %d, meter %s: %s", r.Line, r.Meter, r.Error)
	} else {
		c.stderr.Say("line %d: %s", r.Line, r.Error)
	}
	if c.file != nil && c.failed == nil {
		c.failed = c.file.Encode(r)
	}
}

// refusal gives an error about a whole file its exit code.
func (o loading) refusal(stderr kit.Text, err error) error {
	switch {
	case errors.As(err, new(bulk.InputError)):
		return action.Inputf("%w", err)
	case errors.As(err, new(bulk.Doubt)):
		for line := range strings.SplitSeq(err.Error(), "\n") {
			stderr.Say("%s", line)
		}
		stderr.Say("Nothing was %s.", o.words.done)
		return kit.Findings(1)
	}
	return err
}

// summary prints the counts. compared is false for a dry run without a database.
func (o loading) summary(w kit.Text, s bulk.Summary, compared bool) {
	read := units.Plural(s.Read, "record") + " read"
	if s.Skipped > 0 {
		read += ", " + units.Plural(s.Skipped, "line") + " left out by --where or empty cells"
	}
	if s.Early > 0 {
		read += fmt.Sprintf(", %d of them left out by --restate-from", units.Count(s.Early))
	}
	result := fmt.Sprintf("%d %s, %d already there, %d already there with %s, %d invalid",
		units.Count(s.Inserted), o.words.done, units.Count(s.Existing), units.Count(s.Mismatched), o.words.other, units.Count(s.Bad))
	if s.Raised+s.Lowered > 0 {
		result += fmt.Sprintf(". Differences to the earlier export: %d raised, %d lowered or taken back",
			units.Count(s.Raised), units.Count(s.Lowered))
	}
	if !o.dryRun {
		w.Say("%s: %s", read, result)
		return
	}
	w.Say("%s: %d valid, %d invalid. Nothing was %s.", read, units.Count(s.Valid), units.Count(s.Bad+s.Mismatched), o.words.done)
	if compared {
		w.Say("Without --dry-run: %s", result)
	} else {
		w.Say("Without a database, weir only checked that each line is valid, not whether it was loaded before.")
	}
}

// progress returns a progress bar that draws on standard error if that is a terminal.
func progress(a *kit.App, size int64) *progressbar.ProgressBar {
	out := io.Discard
	if kit.IsTerminal(a.Screen) {
		out = a.Screen
	}
	return progressbar.NewOptions64(size,
		progressbar.OptionSetWriter(out),
		progressbar.OptionSetDescription("load"),
		progressbar.OptionShowBytes(true),
		progressbar.OptionClearOnFinish(),
		progressbar.OptionThrottle(100e6),
		// If the size is unknown, it would otherwise draw from its own goroutine, which races with Clear.
		progressbar.OptionSetSpinnerChangeInterval(0),
	)
}
