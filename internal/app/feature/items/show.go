package items

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// showCommand returns weir show, which shows one item.
func showCommand() *kit.Command {
	return &kit.Command{
		Use:   "show ID|IDENTIFIER",
		Short: "Show one item: its data, its history, why it failed, and what you can do",
		Args:  oneItem,
		Run: func(ctx context.Context, a *kit.App) error {
			it, err := a.DB.Item(ctx, a.Args[0])
			if err != nil {
				return err
			}
			printItem(a.Result(it), it)
			return nil
		},
	}
}

// oneItem refuses a command line that doesn't name exactly one item.
func oneItem(_ *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("need one id or identifier, got %d: find them with weir list", len(args))
	}
	return nil
}

func printItem(w kit.Text, it *admin.Item) {
	t := w.Table()
	add := func(name, value string) {
		if value != "" {
			t.Row(name, value)
		}
	}
	text := func(s *string) string {
		if s == nil {
			return ""
		}
		return *s
	}
	when := func(t *time.Time) string {
		if t == nil {
			return ""
		}
		if left := t.Sub(it.Now); left > 0 {
			return units.Time(*t) + " (in " + units.Age(left) + ")"
		}
		return units.Time(*t) + " (" + units.Age(it.Now.Sub(*t)) + " ago)"
	}
	add("id", fmt.Sprint(it.ID))
	add("state", string(it.State))
	add("identifier", it.Identifier)
	add("exporter", it.Exporter)
	add("tenant", it.TenantKey)
	add("subject", it.SubjectKind+" "+it.SubjectRef)
	add("destination", strings.TrimSpace(it.Mode+" "+it.DestinationAccount))
	add("mapping version", it.MappingVersion)
	add("order key", text(it.OrderKey))
	add("source", text(it.Source))
	add("traceparent", text(it.Traceparent))
	add("inserted", when(&it.InsertedAt))
	if it.State == machine.Pending && !onpurpose.Doubled(it.Record) {
		add("due", when(&it.NextAttemptAt))
	}
	attempts := fmt.Sprint(it.Attempts)
	if a := it.LastAttempt(); a != nil && a.Number > it.Attempts {
		attempts = fmt.Sprintf("%d made, %d counted towards policy.max_attempts", a.Number, it.Attempts)
	}
	add("attempts", attempts)
	add("first attempt", when(it.FirstAttemptAt))
	add("held by", text(it.LeaseOwner))
	add("held until", when(it.LeaseExpiresAt))
	add("accepted", when(it.AcceptedAt))
	add("confirmed", when(it.ConfirmedAt))
	if it.Fate == admin.Delivered {
		add("destination's id", text(it.ProviderRef))
	} else {
		add("provider's id", text(it.ProviderRef))
	}
	add("quarantined for", text(it.QuarantineReason))
	add("last error", it.LastFailure())
	if it.AbandonedAt != nil {
		add("abandoned", when(it.AbandonedAt)+" by "+text(it.AbandonedBy)+": "+text(it.AbandonReason))
	}
	t.Print()

	w.Say("\npayload")
	PrintPayload(w, it.Payload)
	printStory(w, it)
	w.Say("\nnext")
	for _, line := range it.Next {
		fmt.Fprintln(w, "  "+line)
	}
}

func printStory(w kit.Text, it *admin.Item) {
	const layout = "2006-01-02T15:04:05.000Z"
	w.Say("\nhistory")
	for _, s := range it.Story {
		at := ""
		if !s.At.IsZero() {
			at = s.At.UTC().Format(layout)
		}
		w.Say("  %*s  %s", len(layout), at, s.Text)
		if s.Detail != "" {
			w.Say("  %*s    %s", len(layout), "", s.Detail)
		}
	}
	if it.Resent != "" {
		w.Say("  %s", it.Resent)
	}
}

// PrintPayload prints a JSON object with one key on each line.
func PrintPayload(w kit.Text, p machine.PayloadText) {
	var indented strings.Builder
	e := json.NewEncoder(&indented)
	e.SetEscapeHTML(false)
	if !kit.Deep(p) {
		e.SetIndent("  ", "  ")
	}
	if err := e.Encode(p); err != nil {
		indented.Write(p)
	}
	for line := range strings.SplitSeq(strings.TrimSpace(indented.String()), "\n") {
		w.Say("  %s", strings.TrimPrefix(line, "  "))
	}
}
