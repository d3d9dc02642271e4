package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"github.com/weir-relay/weir/internal/app/bulk"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// complaints reports the lines of a file that a command doesn't load.
type complaints struct {
	bar    *progressbar.ProgressBar
	stderr io.Writer
	file   *json.Encoder // nil without --errors
	failed error         // the first error from writing to file
}

func (c *complaints) report(line int, input, problem string) {
	c.bar.Clear() //nolint:errcheck // it only draws
	fmt.Fprintf(c.stderr, "line %d: %s\n", line, sanitize.Line(problem))
	if c.file == nil || c.failed != nil {
		return
	}
	c.failed = c.file.Encode(struct {
		Line  int    `json:"line"`
		Error string `json:"error"`
		Input string `json:"input,omitempty"`
	}{line, problem, input})
}

func (o loading) summary(w io.Writer, s bulk.Summary) {
	if o.dryRun {
		fmt.Fprintf(w, "%s read: %d valid, %d invalid. Nothing was %s.\n", units.Plural(int(s.Read), "record"), s.Valid, s.Bad, o.words.done)
		return
	}
	fmt.Fprintf(w, "%s read: %d %s, %d already there, %d already there with %s, %d invalid\n",
		units.Plural(int(s.Read), "record"), s.Inserted, o.words.done, s.Existing, s.Mismatched, o.words.other, s.Bad)
}

// progress returns a progress bar that draws on standard error if that is a terminal.
func (a *app) progress(size int64) *progressbar.ProgressBar {
	out := io.Discard
	if file, ok := a.screen.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		out = file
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
