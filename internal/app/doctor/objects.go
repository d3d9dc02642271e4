package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/migrations"
)

// Lacking returns the parts of the schema that somebody has dropped or disabled since the migrations created them. It returns
// none for a schema of another version, about which it knows nothing.
func Lacking(ctx context.Context, db migrations.Queryer) ([]migrations.Part, error) {
	difference, err := migrations.Compare(ctx, db)
	if err != nil || difference.Older() || difference.Newer() {
		return nil, err
	}
	return migrations.Lacks(ctx, db)
}

// Brief returns the name of a part on one line.
func Brief(p migrations.Part) string {
	if strings.HasPrefix(p.Name, "function ") {
		return p.Name[:strings.LastIndex(p.Name, " ")] // without its fingerprint
	}
	return p.Name
}

// Missing describes what weir or its producers need and the schema lacks. It returns "" if the schema is complete.
func Missing(ctx context.Context, db migrations.Queryer) (string, error) {
	parts, err := Lacking(ctx, db)
	parts = slices.DeleteFunc(parts, migrations.Part.Optional)
	if err != nil || len(parts) == 0 {
		return "", err
	}
	more := ""
	if n := len(parts) - 1; n > 0 {
		more = fmt.Sprintf(", and %d more", n)
	}
	return fmt.Sprintf("somebody has changed weir's schema, which lacks %s%s: your application's inserts or the relays may "+
		"fail. Run weir migrate up, which restores the schema, or prints the statements that do",
		Brief(parts[0]), more), nil
}

// whole reports each part that the schema lacks, with the statement that restores it.
func (d *Doctor) whole(ctx context.Context) {
	const check = "schema objects"
	parts, err := Lacking(ctx, d.db)
	if err != nil {
		return // the check schema has reported it
	}
	if len(parts) == 0 {
		d.ok(check, "are complete")
	}
	for _, p := range parts {
		l, fix := Fail, p.Statement
		if p.Optional() {
			l = Warn
		}
		if !p.OfTable() {
			fix = "run weir migrate up, and then weir migrate roles"
		} else if strings.Contains(fix, "\n") {
			fix = "run weir migrate up, which prints the statement that restores it"
		}
		d.add(check, l, fix, "somebody has dropped, disabled or replaced this part of weir's schema: %s", Brief(p))
	}
}

// OwnObjects names what differs between two builds that have the same version of the schema.
const OwnObjects = "this build's functions, views and triggers"

// missing names what a schema lacks that is older than this program.
func missing(d migrations.Difference) string {
	if d.OlderObjects {
		return OwnObjects
	}
	return Numbered(d.Missing)
}

// unknown names what a schema has that is newer than this program.
func unknown(d migrations.Difference) string {
	if d.NewerObjects {
		return "another build's functions, views and triggers"
	}
	return Numbered(d.Unknown)
}

// Numbered returns a phrase that names migrations by their versions.
func Numbered(versions []int64) string {
	var all []string
	for _, n := range versions {
		all = append(all, fmt.Sprint(n))
	}
	if len(all) == 1 {
		return "migration " + all[0]
	}
	return "migrations " + strings.Join(all, ", ")
}

// halves looks for items that have lost one of their two rows, for at most 5 seconds. It doesn't take the
// relays' result, which may be hours old, and is missing if none runs.
func (d *Doctor) halves(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var unstaged, orphaned int
	upTo, err := audit.Mismatches(bounded, d.db, func(found audit.Mismatch) {
		unstaged += len(found.Unstaged)
		orphaned += len(found.Orphaned)
	})
	far := ""
	if err != nil && bounded.Err() != nil && ctx.Err() == nil && upTo > 0 {
		far, err = fmt.Sprintf(" up to id %d, where the check ran out of time; weir mend checks all items", upTo), nil
	}
	switch {
	case d.failed("items", err):
	case unstaged+orphaned > 0:
		d.add("items", Fail, "run weir mend",
			"weir.outbox and weir.deliveries don't match: %s without a delivery row (such items are never sent), "+
				"and %s without an item%s",
			units.Plural(unstaged, "item"), units.Plural(orphaned, "delivery row"), far)
	default:
		d.ok("items", "every item has its row in both weir.outbox and weir.deliveries%s", far)
	}
}
