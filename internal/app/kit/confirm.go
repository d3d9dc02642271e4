package kit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// Kept returns the command that performs a preview that the database has stored.
func (a *App) Kept(command, token string) string {
	reason := cmp.Or(a.Action.By.Reason, "…")
	return "weir " + command + " --yes --token " + token + " --reason " + sanitize.Argument(reason) + a.Globals()
}

// Globals returns the flags with which another command gets the same settings, each after a space.
func (a *App) Globals() (text string) {
	add := func(flag, value string) {
		if value != "" {
			text += " " + flag + " " + sanitize.Argument(value)
		}
	}
	add("--config", a.file)
	add("--database", a.Label)
	add("--database-url", a.DatabaseURL)
	for _, set := range a.sets {
		add("--set", set)
	}
	return text
}

// Offer says a sentence, and below it this command with what it needs to confirm its preview. The person adds the
// reason, unless it was given.
func (a *App) Offer(w Text, format string, args ...any) {
	if a.transcript != nil {
		return // the page has a button
	}
	words := slices.Concat(a.args, []string{"--yes", "--token", a.Action.Token})
	if a.Action.Kind == action.Signed && a.Action.By.Reason == "" {
		words = append(words, "--reason", "…")
	}
	for i, word := range words {
		words[i] = sanitize.Argument(word)
	}
	w.Say(format, args...)
	fmt.Fprintln(w, "  weir", strings.Join(words, " "))
}

// Conclude ends the text of an action: a preview with the offer, and a confirmation with a sentence, if there is one.
func (a *App) Conclude(w Text, format string, args ...any) {
	if !a.Action.Done {
		a.Offer(w, "Nothing was changed. To do it:")
	} else if format != "" {
		w.Say(format, args...)
	}
}
