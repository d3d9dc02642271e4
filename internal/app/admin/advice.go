package admin

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// Advice returns what happens to the item next, or what a person can do, with the commands for it. Commands that change
// something first show a preview.
func Advice(r *machine.Record, fate Fate) []string {
	if r.AbandonedAt != nil {
		return []string{"Nothing to do: the item is abandoned and will never be sent.", afterAbandon(r, fate)}
	}
	switch r.State {
	case machine.Pending:
		hold := command("hold it back", "hold %d", r.ID)
		if onpurpose.Doubled(r) {
			return []string{"The item waits, because more than one subscription or price would bill it. " +
				"Relays send it once only one is left. To see what to fix:",
				command("", "status"), hold}
		}
		if r.NextAttemptAt.After(r.Now) {
			return []string{"Nothing to do: the relay sends it in " + units.Age(r.NextAttemptAt.Sub(r.Now)) + ".", hold}
		}
		return []string{
			"Nothing to do: the relay will send it. If that takes long, check that the relay is running and that the " +
				"lane can send:",
			command("", "status"), hold,
		}
	case machine.Leased:
		return []string{"Nothing to do: a relay is sending it. If that relay has died, another one sends the item when the " +
			"lease ends."}
	case machine.Accepted:
		if r.InDoubt && fate == Delivered && !IsUsage(r) {
			return []string{"It is delivered, but in doubt: " + beforeFailover,
				"That matters only if the failover lost commits. You need to confirm the item only if its lane is used " +
					"for billing.",
				command("once you have checked it at the destination, and corrected it there", "recover %d --as confirmed", r.ID)}
		}
		if r.InDoubt {
			return []string{"It is in doubt: " + beforeFailover,
				command("compares it with the provider's sums, if the lane has a billing provider", "reconcile"),
				command("once you have checked it at the destination, and corrected it there", "recover %d --as confirmed", r.ID)}
		}
		if fate == Delivered && !IsUsage(r) {
			return []string{"Nothing to do: it is delivered.", command("sends it again", "replay %d", r.ID)}
		}
		return []string{"Nothing to do: the provider has accepted it."}
	case machine.Confirmed:
		return []string{"Nothing to do: the provider's records confirm it."}
	case machine.Uncertain:
		reason := ReasonFor(r.State, r.Code()).ForFate(fate)
		why := reason.Words + ". " + reason.Mend + "."
		if r.InDoubt {
			why += " Also, " + beforeFailover + " If you recover it as accepted, it stays in doubt until its content is " +
				"compared with the destination's."
		}
		if fate == Delivered {
			return append([]string{
				why,
				command("send it again", "recover %d --as pending", r.ID),
				command("the consumer has it", "recover %d --as accepted", r.ID),
				command("the consumer refused it", "recover %d --as rejected", r.ID),
			}, resendRisk(r, fate)...)
		}
		return append([]string{
			why,
			command("", "recover %d", r.ID),
			"If the sums prove nothing, look for the identifier or the usage in the provider's records. Then run one of these:",
			command("the provider has it", "recover %d --as accepted", r.ID),
			command("the provider refused it", "recover %d --as rejected", r.ID),
			command("the provider doesn't have it: send it again", "recover %d --as pending", r.ID),
		}, resendRisk(r, fate)...)
	case machine.Rejected:
		if ReasonFor(r.State, r.Code()).Act == Abandon.Name {
			return warned(r, fate, explain(r)+" To abandon this item:", command("", "abandon %d", r.ID))
		}
		if r.Code() == reconcile.UnknownCustomer {
			all := Misaddressed{inspect.Misaddressed{Lane: r.Exporter, Customer: UsageOf(r).Customer, Tenants: []string{r.TenantKey}, Partial: true}}
			return warned(r, fate, explain(r), all.Command()+
				"   # changes only the customer, in all of the tenant's rejected items with the old id; replace … with the right id",
				command("or never send it", "abandon %d", r.ID))
		}
		return warned(r, fate, fitWords(explain(r), fate), command("", "replace %d", r.ID), command("or never send it", "abandon %d", r.ID))
	case machine.Quarantined:
		if r.Code() == repeated {
			return []string{explain(r), command("", "abandon %d", r.ID)}
		}
		lines := cure(r)
		if r.Code() != maybeSentBefore { // whose first answer that is
			lines = append(lines, command("or never send it", "abandon %d", r.ID))
		}
		return warned(r, fate, lines...)
	}
	return nil
}

const beforeFailover = "the destination may have ignored the item as a duplicate, if it got the same identifier with other " +
	"content before a failover."

// afterAbandon returns whether the usage of an abandoned item can be enqueued again.
func afterAbandon(r *machine.Record, fate Fate) string {
	d := doubtOf(r)
	switch {
	case r.Replaced && d != nil && fate == Billed:
		return "WARNING: another item has replaced it, but it may be billed already. If the provider's records have both, correct the bill."
	case r.Replaced:
		return "Another item has replaced it: don't enqueue it again."
	case fate == Billed && deref(r.AbandonedBy) == "weir":
		return "Relays have abandoned it, and may carry its usage to a later invoice: don't enqueue it again, and don't bill " +
			"it by hand. weir invoices late lists the usage that still needs your decision."
	case d != nil:
		return d.warning(fate)
	}
	return "To send it after all, enqueue it again with a new subject_ref, unless somebody has done so, or it was " +
		string(fate) + " in another way."
}

func (d *doubt) warning(fate Fate) string {
	return fmt.Sprintf("WARNING: %s, so it may be %s already. Enqueue it again only if it isn't in the destination's records.",
		d.why, fate)
}

// warned returns the advice, with a warning if the item may be billed already.
func warned(r *machine.Record, fate Fate, advice ...string) []string {
	if d := doubtOf(r); d != nil {
		return append(advice, d.warning(fate))
	}
	return advice
}

// command returns a line that can be pasted into a shell. Its purpose is a comment.
func command(why, format string, args ...any) string {
	line := fmt.Sprintf("weir "+format, args...)
	if why != "" {
		line += "   # " + why
	}
	return line
}

// cure returns how to get a quarantined item sent. Sending it unchanged helps only if the cause isn't in the item itself.
func cure(r *machine.Record) []string {
	if p := flaw(r); p != nil {
		lines := []string{"The provider would always refuse it: " + p.Detail + "."}
		if change := correction(json.RawMessage(r.Payload), p.Code); change != "" {
			return append(lines, command("if this is what was meant", "replace %d --payload %s", r.ID, sanitize.Argument(change)))
		}
		return append(lines, "Replace it, or all items with the same problem:",
			command("explains how", "replace --help"), command("lists these items", "list --attention --reason-code %s", sanitize.Argument(r.Code())))
	}
	reason := ReasonOf(r)
	lines := []string{explain(r)}
	switch reason.place {
	case inSettings:
		lines = append(lines, command("", "config show"))
	case inMeter, inCustomer:
		lines = append(lines, command("checks the account and its meters", "doctor"))
	}
	if reason.answers == nil && reason.Act == Abandon.Name {
		return lines
	}
	otherMode := map[string]string{"live": "test", "test": "live"}[r.Mode]
	for _, line := range reason.commands(fmt.Sprint(r.ID)) {
		lines = append(lines, strings.Replace(line, "--mode …", "--mode "+otherMode, 1))
	}
	return lines
}

// explain returns why the item waits, and what mends that.
func explain(r *machine.Record) string {
	reason := ReasonOf(r)
	return reason.Words + ". " + reason.Mend + "."
}

// correction guesses what was meant by an invalid payload. It returns the keys to change as JSON, or "" if it has no guess.
func correction(text json.RawMessage, code string) string {
	f, p := payload.Parse(text)
	if p != nil {
		return ""
	}
	var change any
	switch code {
	case "timestamp_invalid":
		change = f.GuessTime("timestamp")
	case "invalid_value":
		change = f.GuessValue()
	}
	if change == nil {
		return ""
	}
	field := map[string]string{"timestamp_invalid": "timestamp", "invalid_value": "value"}[code]
	guess, err := json.Marshal(map[string]any{field: change})
	if err != nil {
		return ""
	}
	return string(guess)
}

// resendRisk returns whether sending the item again could bill it twice.
func resendRisk(r *machine.Record, fate Fate) []string {
	if fate == Delivered {
		return []string{"The message may have arrived. If so, --as pending delivers it twice, with the same identifier."}
	}
	if r.FirstAttemptAt == nil {
		return nil
	}
	since := r.Now.Sub(*r.FirstAttemptAt)
	p := provider.Of(r.Exporter) // a lane is usually named after its type
	if !p.Forgetful() {
		return []string{fmt.Sprintf("WARNING: the first attempt was %s ago. If it did arrive, --as pending delivers it "+
			"twice, unless the destination still remembers its identifier. Stripe does for 24 hours, and Metronome for 34 "+
			"days. For other destinations, see docs/destinations.", units.Age(since))}
	}
	if since < p.Remembers {
		return []string{fmt.Sprintf("If you send it again, do so within %s: until then, %s recognises it and doesn't bill it twice.",
			units.Age(p.Remembers-since), p.Name)}
	}
	return []string{fmt.Sprintf("WARNING: the first attempt was %s ago. %s only promises to recognise the item for %s: "+
		"if it did arrive, --as pending bills it twice.", units.Age(since), p.Name, p.Memory())}
}
