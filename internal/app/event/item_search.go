package event

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

//go:embed sql/identities.sql
var identitiesSQL string

// latestItems is how many ids a search reads through. Older items are found by their identities.
const latestItems = 20_000

// ownKinds are the kinds of items that have no event of the application's.
var ownKinds = []string{store.Kind, "window_copy", "carry", payload.Adjustment}

// IsEvent reports whether an item of a lane that bills is an application's event of usage.
func IsEvent(r *machine.Record) bool {
	u := admin.UsageOf(r)
	own := slices.Contains(ownKinds, r.SubjectKind) || strings.HasPrefix(r.SubjectKind, refundKind)
	return !own && u.Valued && !u.At.IsZero()
}

// findItems adds the outbox rows.
func (s *search) findItems(ctx context.Context) error {
	ids, err := s.itemIDs(ctx)
	if err != nil || len(ids) == 0 {
		return err
	}
	records, err := inspect.Records(ctx, s.db, inspect.Filter{IDs: ids, OldestFirst: true, Limit: mostEvents})
	if err != nil {
		return err
	}
	if len(records) == mostEvents {
		s.found.Incomplete = append(s.found.Incomplete, fmt.Sprintf("Only the first %d outbox rows were read.", mostEvents))
	}
	for _, r := range records {
		if !s.db.Settings.Bills(r.Exporter) || !IsEvent(r) || !s.wants(r.TenantKey) {
			continue
		}
		e, err := s.readItem(ctx, r)
		if err != nil {
			return err
		}
		s.found.Events = append(s.found.Events, e)
	}
	return nil
}

// itemIDs returns the items that the query's id may stand for.
func (s *search) itemIDs(ctx context.Context) ([]int64, error) {
	if _, isIdentifier := machine.ParseIdentifier(s.ID); isIdentifier {
		id, err := inspect.FindID(ctx, s.db, s.ID)
		if errors.Is(err, machine.ErrNotFound) {
			return nil, nil
		}
		return []int64{id}, err
	}
	f := inspect.Filter{Abandoned: true, Brief: true, Limit: 1}
	newest, err := inspect.Records(ctx, s.db, f)
	if len(newest) == 0 {
		return nil, err
	}
	for lane := range s.db.Settings.Lanes {
		if s.db.Settings.Bills(lane) {
			f.Lanes = append(f.Lanes, lane)
		}
	}
	if f.Lanes == nil {
		return nil, nil
	}
	if s.Tenant != "" {
		f.Tenants = []string{s.Tenant}
	}
	f.Subjects = []string{s.ID}
	f.After = max(0, newest[0].ID-latestItems)
	f.Limit = mostEvents
	latest, err := inspect.Records(ctx, s.db, f)
	var ids []int64
	for _, r := range latest {
		ids = append(ids, r.ID)
	}
	isRaw := len(s.found.Events) > 0 // the rest costs time for each customer, also of raw usage
	if err != nil || f.After == 0 || isRaw {
		return ids, err
	}

	patient, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	older, err := fetch.Values[int64](patient, s.db, "find the subject_ref",
		fmt.Sprintf(identitiesSQL, ledger.IndexedSQL, ledger.CustomerSQL), s.ID, f.Lanes, s.Tenant, ownKinds)
	if err != nil && patient.Err() != nil && ctx.Err() == nil {
		s.found.Incomplete = append(s.found.Incomplete,
			"The search through older outbox rows took too long. To search without a time limit, run "+
				"`weir list --subject "+sanitize.Argument(s.ID)+"`.")
		return ids, nil
	}
	return append(ids, older...), err
}
