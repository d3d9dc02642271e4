package event

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// Query says which events to find.
type Query struct {
	// ID is an event_id, a subject_ref or an item's identifier. It also finds the raw usage whose event_id goes on after a
	// slash, as req-7 finds req-7/input.
	ID     string
	Tenant string  // only this tenant's; "" for any
	Source *string // only raw usage of this source; nil for all events
	// Hide has the keys of dimensions whose values the reader may not see.
	Hide []string
	// Patience limits the search through older outbox rows in each database. Required.
	Patience time.Duration
}

// Found is the answer to a Query.
type Found struct {
	Name   string   `json:"name"`
	Kind   string   `json:"kind"` // always "event": weir explain has other kinds
	Events []*Event `json:"events"`
	// Gone means that weir remembers the id, but no longer has the event's row.
	Gone bool `json:"gone,omitempty"`
	// Incomplete says what wasn't searched, and may have further events with the id.
	Incomplete []string `json:"incomplete,omitempty"`
}

// mostEvents limits the events of each kind that a search returns from a database.
const mostEvents = 50

// Find searches all databases. It returns an error only if all have failed.
func Find(ctx context.Context, all shards.Set, q Query) (*Found, error) {
	parts := make([]*Found, len(all))
	errs := fanout.Each(ctx, all, fanout.Limits{}, func(ctx context.Context, i int, d *shards.Database) (err error) {
		parts[i], err = FindIn(ctx, admin.Of(all, d, slog.New(slog.DiscardHandler)), q)
		return d.Wrap(err)
	})
	if !slices.Contains(errs, nil) {
		return nil, errors.Join(errs...)
	}
	found := newFound(q)
	for i, part := range parts {
		if errs[i] != nil {
			found.Incomplete = append(found.Incomplete, fmt.Sprintf("Database %s couldn't be searched: %s.", all[i].Label, pgerr.Text(errs[i])))
			continue
		}
		found.Events = append(found.Events, part.Events...)
		found.Incomplete = append(found.Incomplete, part.Incomplete...)
		found.Gone = found.Gone || part.Gone
	}
	found.Gone = found.Gone && len(found.Events) == 0 // a tenant that has moved has its ids in both databases
	return found, nil
}

// FindIn searches one database.
func FindIn(ctx context.Context, db *admin.Database, q Query) (*Found, error) {
	found := newFound(q)
	s := &search{Query: q, db: db, found: found}
	s.ID = found.Name
	if s.ID == "" {
		return found, nil
	}
	if _, isIdentifier := machine.ParseIdentifier(s.ID); !isIdentifier || q.Source != nil {
		if err := s.findRaw(ctx); err != nil {
			return nil, err
		}
	}
	if q.Source == nil {
		if err := s.findItems(ctx); err != nil {
			return nil, err
		}
	}
	for _, e := range found.Events {
		if err := e.place(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(found.Events, func(a, b *Event) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Tenant, b.Tenant)) })
	return found, nil
}

func newFound(q Query) *Found {
	return &Found{Name: strings.TrimSpace(q.ID), Kind: "event", Events: []*Event{}}
}

// search answers a query in one database.
type search struct {
	Query
	db    *admin.Database
	found *Found
}

func (s *search) wants(tenant string) bool { return s.Tenant == "" || s.Tenant == tenant }

// Exact returns the events that have the whole name as their id or identifier.
func (f *Found) Exact() []*Event {
	return slices.DeleteFunc(slices.Clone(f.Events), func(e *Event) bool { return e.record == nil && e.ID != f.Name })
}

// Advice returns WhyNone for a terminal, with each sentence after a line break.
func (f *Found) Advice() (text string) {
	for _, sentence := range f.WhyNone() {
		text += "\n  " + Plain(sentence)
	}
	return text
}

// WhyNone says why a search may have found nothing, and what to do. Commands stand in backquotes.
func (f *Found) WhyNone() []string {
	if f.Gone {
		return append(slices.Clone(f.Incomplete),
			"weir remembers this event_id, but doesn't have the event's row. Either the row was removed after `usage.keep` "+
				"(7 days by default), or the event was too old when it was recorded, and waits in `weir queue`. "+
				"To take the usage back, let the application record it as a negative value.")
	}
	return append(slices.Clone(f.Incomplete),
		"Raw usage is found by its whole event_id, for as long as `usage.keep` and `usage.dedupe_window` say: 7 days by default. "+
			"Rows of a followed table have no event_id.",
		"An outbox row is found by its whole subject_ref. To search all items for a part of it, run "+
			"`weir list --subject-contains "+sanitize.Argument(f.Name)+"`.")
}
