package bills

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
)

const (
	// outlineAfter is how long weir explain waits for a report before it reads the outline, and how long it waits for that.
	outlineAfter = 900 * time.Millisecond
	// databasePatience is how long weir explain waits for one of several databases to answer.
	databasePatience = 30 * time.Second
)

// explainAfterOutline reads a report. If that is slow, it prints the report's outline meanwhile.
func explainAfterOutline(ctx context.Context, w kit.Text, all shards.Set, q explain.Query) (*explain.Report, error) {
	var outlining crash.Group
	defer outlining.Wait()
	unanswered, answered := context.WithCancel(ctx)
	defer answered()
	outlining.Go(func() {
		if wait.For(unanswered, outlineAfter) != nil {
			return
		}
		brief, cancel := context.WithTimeout(unanswered, outlineAfter)
		defer cancel()
		o, _ := admin.Outline(brief, all, outlineAfter*2/3, q) // the report will have the error, if it lasts
		if unanswered.Err() == nil {
			printOutline(w, q.Name, cmp.Or(o, &explain.Outline{}))
		}
	})
	return admin.Explain(ctx, all, databasePatience, q)
}

func printOutline(w kit.Text, name string, o *explain.Outline) {
	w.Say("weir is still reading the usage of %s. With millions of recent items, that takes minutes.", name)
	if len(o.Bills) == 0 {
		return
	}
	w.Say("INCOMPLETE: these figures are known so far. They aren't totals, and meters may be missing.")
	for _, u := range o.Unread {
		w.Say("They lack database %s.", u.Database)
	}
	for _, b := range o.Bills {
		w.Say("\n%s, %s:", o.Title(b), b.Period)
		var f figures
		if b.Counted != nil {
			f.add("Raw usage counted so far", *b.Counted, "")
		}
		if b.Confirmed != nil {
			f.add("Confirmed by "+b.Provider+" so far", *b.Confirmed, "")
		}
		if b.Invoiced != nil {
			f.add("On invoice "+b.Invoice, *b.Invoiced, "")
		}
		f.print(w)
	}
	w.Say("\nThe complete answer follows.\n")
}
