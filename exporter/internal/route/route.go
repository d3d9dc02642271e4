// Package route chooses the topic, subject, routing key or queue of an item by its kind.
//
//	topic: billing.{kind}
//	kinds: [invoice.paid, invoice.voided]
//
// # Invariants
//
//   - Only a kind from the settings becomes part of a name. An item selects one, and adds no text of its own.
//   - A name depends only on the pattern and the item. The pattern belongs in the exporter's Place, and the list doesn't:
//     whatever becomes of the list, each attempt of an item goes to the same name, or nowhere.
//   - Trouble with a name that an item has selected is that item's: it waits or is held, and the lane goes on. Trouble
//     with a fixed name is the lane's.
package route

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/machine"
)

// Kind stands for the item's subject_kind in a pattern.
const Kind = "{kind}"

// CodeUnlisted is the code of an item whose kind isn't in the list.
const CodeUnlisted = "kind_not_listed"

// Rule is a lane's choice of names.
type Rule struct {
	Pattern string   // such as the setting topic; without Kind, it is the name for all items
	Kinds   []string // the setting kinds
}

// Varies reports whether items select their names.
func (r Rule) Varies() bool { return strings.Contains(r.Pattern, Kind) }

// Allows reports whether items of a kind have a name.
func (r Rule) Allows(kind string) bool { return !r.Varies() || slices.Contains(r.Kinds, kind) }

// Name returns the name for an item. If the lane doesn't allow its kind, ok is false: its outcome is Unlisted.
func (r Rule) Name(item *machine.Item) (name string, ok bool) {
	if !r.Allows(item.SubjectKind) {
		return "", false
	}
	return strings.ReplaceAll(r.Pattern, Kind, item.SubjectKind), true
}

// Names returns all names, in the order of the list. Validate each by the destination's rules, and check each there.
func (r Rule) Names() []string {
	if !r.Varies() {
		return []string{r.Pattern}
	}
	names := make([]string, len(r.Kinds))
	for i, kind := range r.Kinds {
		names[i] = strings.ReplaceAll(r.Pattern, Kind, kind)
	}
	return names
}

// Scope returns the exporter's Scope. While relays differ in their lists, it makes them leave an item to one that allows its kind.
func (r Rule) Scope() machine.Scope {
	if !r.Varies() {
		return machine.Scope{}
	}
	sum := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(r.Kinds)), " ")))
	return machine.Scope{Rules: fmt.Sprintf("%x", sum[:4])}
}

// plain matches the kinds that have no special meaning to any broker.
var plain = regexp.MustCompile(`^[a-zA-Z0-9_-]+(\.[a-zA-Z0-9_-]+)*$`)

// maxKind is the longest subject_kind.
const maxKind = 63

// Validate adds what is wrong with the rule. pattern names the pattern's setting.
func (r Rule) Validate(wrong *setting.Problems, pattern setting.Path) {
	wrong.Check(!r.Varies() || len(r.Kinds) > 0, "kinds", "is missing: %s has {kind}, so list each subject_kind that may "+
		"replace it", pattern)
	wrong.Check(r.Varies() || len(r.Kinds) == 0, "kinds", "has no effect: write {kind} in %s, or remove the list", pattern)
	for i, kind := range r.Kinds {
		wrong.Check(plain.MatchString(kind) && len(kind) <= maxKind, "kinds",
			"%s can't be part of a name: use up to %d letters, digits, '_' and '-', with single dots between words and no wildcards", kind, maxKind)
		wrong.Check(slices.Index(r.Kinds, kind) == i, "kinds", "%s is listed twice", kind)
	}
}

// Unlisted returns the outcome of an item for which Name has no name.
func Unlisted(item *machine.Item) exporter.Outcome {
	return Hold(item, exporter.NotCalled, CodeUnlisted, fmt.Sprintf("the lane doesn't allow the subject_kind %q: "+
		"add it to the lane's setting kinds", item.SubjectKind))
}

// Hold returns the outcome of an item whose name is missing or forbidden. Nothing of this attempt may have been stored.
// The item is quarantined, which says that it hasn't arrived; so it becomes uncertain if an earlier attempt may have.
//
// health is Healthy if the destination said so, and else NotCalled. why ends with what to do.
func Hold(item *machine.Item, health exporter.Health, code, why string) exporter.Outcome {
	o := exporter.Outcome{Kind: exporter.Quarantined, Health: health, Code: code, Mendable: true}
	if !item.FirstAttempt {
		o.Kind = exporter.Uncertain
		why = "an earlier attempt may have arrived, and this one failed: " + why
	}
	o.Detail = sanitize.Answer(why)
	return o
}
