package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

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

func (c *complaints) report(r bulk.Refused) {
	c.bar.Clear() //nolint:errcheck // it only draws
	fmt.Fprintf(c.stderr, "line %d: %s\n", r.Line, sanitize.Line(r.Error))
	if c.file != nil && c.failed == nil {
		c.failed = c.file.Encode(r)
	}
}

// refusal gives an error about a whole file its exit code.
func (o loading) refusal(stderr io.Writer, err error) error {
	switch {
	case errors.As(err, new(bulk.InputError)):
		return usageError{err}
	case errors.As(err, new(bulk.Doubt)):
		for line := range strings.SplitSeq(err.Error(), "\n") {
			fmt.Fprintln(stderr, sanitize.Line(line))
		}
		fmt.Fprintf(stderr, "Nothing was %s.\n", o.words.done)
		return findings(1)
	}
	return err
}

// summary prints the counts. compared is false for a dry run without a database.
func (o loading) summary(w io.Writer, s bulk.Summary, compared bool) {
	read := units.Plural(int(s.Read), "record") + " read"
	result := fmt.Sprintf("%d %s, %d already there, %d already there with %s, %d invalid", s.Inserted, o.words.done, s.Existing, s.Mismatched, o.words.other, s.Bad)
	if !o.dryRun {
		fmt.Fprintf(w, "%s: %s\n", read, result)
		return
	}
	fmt.Fprintf(w, "%s: %d valid, %d invalid. Nothing was %s.\n", read, s.Valid, s.Bad+s.Mismatched, o.words.done)
	if compared {
		fmt.Fprintf(w, "Without --dry-run: %s\n", result)
	} else {
		fmt.Fprintln(w, "Without a database, each line was only checked by itself.")
	}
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
