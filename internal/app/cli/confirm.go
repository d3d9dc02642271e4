package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/core/action"
)

// kept returns the command that performs a preview that the database has stored.
func (a *app) kept(command, token string) string {
	reason := cmp.Or(a.Action.By.Reason, "…")
	text := "weir " + command + " --yes --token " + token + " --reason " + sanitize.Argument(reason)
	add := func(flag, value string) {
		if value != "" {
			text += " " + flag + " " + sanitize.Argument(value)
		}
	}
	add("--config", a.file)
	add("--database", a.database)
	add("--database-url", a.databaseURL)
	for _, set := range a.sets {
		add("--set", set)
	}
	return text
}

// offer says a sentence, and below it this command with what it needs to confirm its preview. The person adds the
// reason, unless it was given.
func (a *app) offer(w Text, format string, args ...any) {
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

// conclude ends the text of an action: a preview with the offer, and a confirmation with a sentence, if there is one.
func (a *app) conclude(w Text, format string, args ...any) {
	if !a.Action.Done {
		a.offer(w, "Nothing was changed. To do it:")
	} else if format != "" {
		w.Say(format, args...)
	}
}
