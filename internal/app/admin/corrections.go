package admin

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/machine"
)

// rejectedUsage is a rejected item of a lane that bills.
type rejectedUsage struct {
	Usage        // its Meter is the provider's, or "" if that is unknown
	id, original int64
	lane, mode   string
	likeness     likeness
	dropped      *droppedUsage // nil unless the provider lacks its customer
}

var replaces = regexp.MustCompile(`~(\d+)(?:~\d+)*$`)

// originalOf returns the id of the first item that an item stands for, or its own.
func originalOf(r *machine.Record) int64 {
	if found := replaces.FindStringSubmatch(r.SubjectRef); found != nil {
		if id, err := strconv.ParseInt(found[1], 10, 64); err == nil {
			return min(id, r.ID)
		}
	}
	return r.ID
}

// likeness is what a correction may have in common with the item that it corrects.
type likeness struct {
	Usage
	id                       int64
	tenant, kind, ref, value string
	inserted                 time.Time
}

func likenessOf(r *machine.Record) likeness {
	u := UsageOf(r)
	return likeness{Usage: u, id: r.ID, tenant: r.TenantKey, kind: r.SubjectKind, value: u.Value.String(),
		ref: replaces.ReplaceAllString(r.SubjectRef, ""), inserted: r.InsertedAt}
}

// mayCorrect reports whether a later item looks like a correction of a rejected one. A tenant's further usage doesn't:
// it has a later time, and another value and subject.
func (l *likeness) mayCorrect(rejected *likeness) bool {
	if l.tenant != rejected.tenant && l.Customer != rejected.Customer {
		return l.value == rejected.value && l.Meter == rejected.Meter && l.At.Equal(rejected.At)
	}
	byHand := l.kind != rejected.kind && l.Meter == rejected.Meter
	return byHand || l.value == rejected.value || !l.At.After(rejected.At) || strings.Contains(l.ref, rejected.ref)
}

// mostCorrections is how many later items are compared. If there are more, any may be a correction.
const mostCorrections = 20_000

// noteCorrections notes those rejected items of one lane that somebody may have corrected with an item of their own.
func (db *Database) noteCorrections(ctx context.Context, items []rejectedUsage, why map[int64]string) error {
	var rejected, originals []int64
	for _, it := range items {
		rejected = append(rejected, it.id)
		originals = append(originals, it.original)
	}
	ids, unseen, err := inspect.Corrections(ctx, db, items[0].lane, slices.Min(originals), rejected, mostCorrections)
	if err != nil {
		return err
	}
	blind := len(ids) == mostCorrections || len(db.All) > 1
	if blind {
		ids = nil
	}
	slices.Sort(ids)
	var later []likeness
	attempted := map[int64]time.Time{} // none for an original that is removed
	err = each(ctx, db, inspect.Filter{IDs: append(originals, ids...)}, func(r *machine.Record) error {
		attempted[r.ID] = deref(cmp.Or(r.FirstAttemptAt, &r.InsertedAt))
		if _, found := slices.BinarySearch(ids, r.ID); found {
			later = append(later, likenessOf(r))
		}
		return nil
	})
	const caution = "somebody may have inserted a correction since it was rejected"
	for _, it := range items {
		since := attempted[it.original]
		if blind || unseen.After(since) {
			why[it.id] = caution
		}
		for i := range later {
			if l := &later[i]; l.inserted.After(since) && l.mayCorrect(&it.likeness) {
				why[it.id] = fmt.Sprintf("%s, such as item %d", caution, l.id)
				break
			}
		}
	}
	return err
}
