package items

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// storyPart is a step of an item's story, or a run of attempts that the page folds away.
type storyPart struct {
	admin.Step
	NewDay bool
	After  time.Duration // since the step before; 0 if unknown
	Folded []admin.Step
}

// storyParts lays out a story. Of many attempts in a row, the first three and the last stay in view.
func storyParts(steps []admin.Step) (parts []storyPart) {
	var last time.Time
	day, run := "", 0
	for i, step := range steps {
		if run++; step.Attempt == nil {
			run = 0
		}
		part := storyPart{Step: step}
		if !step.At.IsZero() {
			if !last.IsZero() {
				part.After = step.At.Sub(last)
			}
			last = step.At
		}
		if run > 3 && i+1 < len(steps) && steps[i+1].Attempt != nil {
			if run == 4 {
				parts = append(parts, storyPart{})
			}
			fold := &parts[len(parts)-1]
			fold.Folded = append(fold.Folded, step)
			continue
		}
		if today := last.UTC().Format(time.DateOnly); today != day && !step.At.IsZero() {
			part.NewDay, day = true, today
		}
		parts = append(parts, part)
	}
	return parts
}

var stepGlyphs = map[string]string{
	"enqueued": "pending", "attempt": "try", "missing": "dash", "uncertain": "uncertain", "operation": "person", "claimed": "leased",
	"accepted": "accepted", "reported": "rejected", "confirmed": "confirmed",
}

func (p storyPart) Glyph() string { return stepGlyphs[p.Kind] }

// Setback reports whether the step kept the item from being billed.
func (p storyPart) Setback() bool {
	return p.Attempt != nil && p.Attempt.Outcome != "accepted" || p.Kind == "uncertain" || p.Kind == "reported"
}

// lifeLine places an item's attempts on the time for which its provider recognises it, 1,000 units wide.
type lifeLine struct {
	Provider       provider.Provider
	First, Forgets time.Time
	Left           time.Duration
	Attempts       string // a path with a stroke for each
	Tried, Now     int
}

// newLifeLine returns nil unless the item is uncertain, and its provider would still take it after forgetting it.
func newLifeLine(it *admin.Item, to provider.Provider) *lifeLine {
	if it.State != machine.Uncertain || it.FirstAttemptAt == nil || !to.Forgetful() {
		return nil
	}
	l := &lifeLine{Provider: to, First: *it.FirstAttemptAt, Forgets: it.FirstAttemptAt.Add(to.Remembers)}
	x := func(at time.Time) int {
		return int(1000 * min(1, max(0, at.Sub(l.First).Seconds()/to.Remembers.Seconds())))
	}
	var path strings.Builder
	for _, step := range it.Story {
		if step.Attempt != nil {
			l.Tried = x(step.At)
			fmt.Fprintf(&path, "M%d 14V40", l.Tried)
		}
	}
	l.Left, l.Attempts, l.Now = max(0, l.Forgets.Sub(it.Now)), path.String(), x(it.Now)
	return l
}

// Doubt returns the width of the time since the last attempt.
func (l *lifeLine) Doubt() int { return max(0, l.Now-l.Tried) }
