package bulk

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
)

// unknown is what the comparison of a file with the earlier imports has left over.
type unknown struct {
	lines              []int // the first valid lines that aren't recognised
	twins, untraceable []int // those among them that may be recorded
	reversed           []int // those that a restatement has taken back
	earliest           int64 // the first time of those without an id, or math.MaxInt64
	noted              imported.Twins
	names              []string // under which twins are recorded

	ids     int          // lines with an id that are recorded, refused or forgotten
	missing int          // recorded events that no line has
	gap     imported.Gap // one of those
}

// verdict returns a Doubt if a line that isn't recognised may be recorded all the same.
func (im *Import) verdict(u *unknown, corrections bool) error {
	const (
		corrected = "weir can't tell a corrected line from a new one.\n"
		choices   = "If this is a different file from the earlier one, give it a --name of its own. If it is the same " +
			"file, and these lines are new events, add --append.\nIf it is a newer export of the same usage, add " +
			"--restate, which records only the differences"
		billsTwice = ". Don't add it for lines that are already recorded, since they would be billed twice"
	)
	rename := ""
	if len(u.names) > 0 {
		var flags []string
		for _, name := range u.names {
			flags = append(flags, "--name "+sanitize.Argument(name))
		}
		rename = fmt.Sprintf("If the file is a copy or a version of an earlier one, pass the earlier file's name. Equal "+
			"events are recorded under %s.\n",
			strings.Join(flags, " and "))
	}
	switch {
	case u.lines == nil:
	case u.reversed != nil:
		return doubt("an earlier --restate has replaced or taken back these lines, so the file may be an outdated "+
			"export: %s.\nIf this is the newest export, add --restate. If the lines are further events, import them "+
			"under a --name of their own", listed(u.reversed))
	case u.missing > 0 && u.gap.Kind != imported.Marker && rename != "" && !corrections: // --append would confirm two doubts at once
		return doubt("the name %q seems wrong: the file lacks %s recorded under that name, and these lines equal events "+
			"recorded under another name: %s.\n%sIf it is a new file with further events, give it a --name of its own, "+
			"and add --append"+billsTwice,
			im.Name, units.Plural(u.missing, "event"), listed(u.twins), rename)
	case im.Append:
	case u.missing > 0 && corrections:
		return doubt("other imports of %q may have recorded a version of these lines: %s. "+corrected+
			"If none of them is recorded in any version, add --append", im.Name, listed(u.lines))
	case u.missing > 0 && u.gap.Kind == imported.Marker:
		return doubt("weir 0.2.0 took a text such as NULL for an event_id, and may have recorded one of these lines "+
			"under that id: %s. "+corrected+
			"That release recorded only the first line with each such id, and kept NULL as text in the other columns "+
			"too. If you imported this file with 0.2.0, remove that first line. Then add --append", listed(u.lines))
	case u.missing > 0:
		return doubt("the file lacks %s recorded under the name %q, and has these lines, which weir doesn't recognise: "+
			"%s. "+corrected+"%s.\n"+choices,
			units.Plural(u.missing, "event"), im.Name, listed(u.lines), explained(u.gap))
	case u.twins != nil:
		return doubt("these lines equal events that are already recorded, under another file name, event_id or source, "+
			"or under one that weir has forgotten: %s. weir can't tell a repeated line from a new one.\n%sIf the lines "+
			"are those recorded events, restore their ids or remove the lines. If they are further events, add --append"+
			billsTwice, listed(u.twins), rename)
	case u.ids < im.ledger.IDs && u.earliest != math.MaxInt64 && !corrections:
		return doubt("the file lacks ids that it had in an earlier import of the name %q, and has these unrecognised "+
			"lines, some without an id: %s. "+corrected+choices,
			im.Name, listed(u.lines))
	case u.untraceable != nil:
		return doubt("these lines are from a time that another import has covered, and weir no longer keeps that "+
			"import's ids and rows: %s. If that import had these lines, they would be billed twice.\nCompare them with "+
			"what was billed for that time. If they are missing there, add --append", listed(u.untraceable))
	}
	return nil
}

// explained says where a missing event came from.
func explained(gap imported.Gap) string {
	switch gap.Kind {
	case imported.Correction:
		return fmt.Sprintf("One event that the file lacks is line %d, as somebody corrected it in an --errors file. "+
			"Make the same correction in this file", gap.Line)
	case imported.Legacy:
		return fmt.Sprintf("One event that the file lacks is line %d, as weir 0.2.0 read it. If you haven't changed "+
			"that line, 0.2.0 misread it: that release took 1.734 for a decimal, an empty value for 1, and NULL or "+
			"spaces for text. --append would then bill the line twice, so write the line as it is in weir.usage instead",
			gap.Line)
	}
	return "One event that the file lacks was imported at " + units.Time(time.UnixMicro(gap.Run))
}

// shown is how many lines a message lists.
const shown = 10

func listed(lines []int) string {
	var texts []string
	for _, line := range lines[:min(len(lines), shown)] {
		texts = append(texts, fmt.Sprint(line))
	}
	if len(lines) > shown {
		texts = append(texts, "…")
	}
	return strings.Join(slices.Compact(texts), ", ")
}
