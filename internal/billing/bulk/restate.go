package bulk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
	"github.com/weir-relay/weir/usage"
)

// restatement finds the differences between a file and the earlier ones that it replaces. Events that are equal but for
// their value form a position. Where a position has changed, its missing events are taken back and its new lines are
// recorded, all in one transaction. So only the difference is ever counted, and a repetition finds none.
//
// Invariant: after the import, the events of each position add up to the file's lines of that position.
type restatement struct {
	ledger   *imported.Ledger
	from     time.Time // earlier usage stays as it is
	rules    map[string]*usage.Rules
	billable func(usage.Event) error

	first     time.Time // of the file's lines
	unread    []int     // lines that can't be read
	repeated  []int     // lines whose id an earlier line has, with other content
	ids       map[eventID]identified
	positions map[positionKey]*position

	changed []*position
}

type eventID struct{ source, id string }

// identified is a line with an id.
type identified struct {
	imported.Trace
	earlier *imported.Trace // the version that it replaces, or nil
}

type positionKey struct {
	eventID
	tenant, meter, key, dimensions string
	at                             int64
}

type position struct {
	usage.Event
	difference decimal.Decimal
	records    []int         // the indexes of its lines
	lines      []usage.Event // those that aren't recorded
	replaced   []usage.Event // the recorded events that the file lacks
}

// add adds an event to its position once, or takes it away (-1), or only finds the position (0).
func (s *restatement) add(e usage.Event, times int64) *position {
	key := positionKey{eventID: eventID{e.Source, e.ID}, tenant: e.TenantKey, meter: e.Meter, key: e.Key, at: e.At.UnixMicro()}
	key.dimensions = fmt.Sprintf("%q", e.Dimensions)
	p := s.positions[key]
	if p == nil {
		p = &position{Event: e}
		s.positions[key] = p
	}
	value, _ := decimal.NewFromString(cmp.Or(e.Value, "1")) // the event is valid
	p.difference = p.difference.Add(value.Round(20).Mul(decimal.NewFromInt(times)))
	if e.ID != "" {
		e.Source = imported.VersionSource(e.Source, s.ids[key.eventID].earlier.Version+1)
	}
	switch times {
	case 1:
		p.lines = append(p.lines, e)
	case -1:
		p.replaced = append(p.replaced, e)
	}
	return p
}

// note adds a valid line. same says that it is recorded as it is, and earlier is what its id has.
func (s *restatement) note(r *Record[usage.Event], line imported.Trace, same bool, earlier *imported.Trace) {
	e := r.Item
	if s.first.IsZero() || e.At.Before(s.first) {
		s.first = e.At
	}
	if same {
		earlier = nil
	}
	times := int64(1)
	if id := (eventID{e.Source, e.ID}); e.ID != "" {
		if before, ok := s.ids[id]; ok {
			times = 0
			if before.Trace != line {
				s.repeated = append(s.repeated, r.Line)
			}
		}
		s.ids[id] = identified{Trace: line, earlier: earlier}
	}
	if earlier != nil || !same && e.ID == "" {
		p := s.add(e, times)
		p.records = append(p.records, r.index)
	}
}

// plan finds the differences, and leaves in u what they don't explain.
func (s *restatement) plan(ctx context.Context, db *connect.Pool, u *unknown) error {
	untaken := s.ledger.Untaken()
	switch {
	case u.lines != nil && !s.ledger.Named && len(untaken) == 0 && (u.ids == 0 || u.earliest != math.MaxInt64):
		return doubt("no earlier import has the name %q, so there is nothing to restate: pass the earlier export's name "+
			"as --name, or leave out --restate if this is the first import", s.ledger.Name)
	case s.repeated != nil:
		return doubt("these lines have the id of an earlier line, and other content: %s. Keep one line for each id", listed(s.repeated))
	case u.ids < s.ledger.IDs && !s.ledger.Append:
		return doubt("the file lacks event ids that the earlier export had, and weir can't take back an event that has " +
			"no line. To take an event back, keep its line with the value 0. If all missing events should stay billed, " +
			"add --append")
	}
	u.missing -= len(untaken)
	levels, err := s.subtract(ctx, db, untaken)
	if err != nil {
		return err
	}
	if levels != nil && !s.ledger.Append {
		return doubt("the file lacks %s, but --restate can take back usage only on a sum meter. To keep such events "+
			"billed, and record their changed lines as further events, add --append", named(*levels))
	}
	return s.differ()
}

// subtract takes the recorded events that the file replaces from their positions. It returns one without an id that it
// can't replace, because its meter doesn't add up values, or nil.
func (s *restatement) subtract(ctx context.Context, db *connect.Pool, untaken []imported.Trace) (kept *usage.Event, err error) {
	replaced := map[eventID][]imported.Trace{{}: untaken}
	for id, line := range s.ids {
		if line.earlier != nil {
			replaced[id] = []imported.Trace{*line.earlier}
		}
	}
	rows, err := imported.Find(ctx, db, slices.Concat(slices.Collect(maps.Values(replaced))...))
	if pgerr.Is(err, "42501") {
		return nil, fmt.Errorf("%w: --restate needs a role that may read weir.usage and weir.meters, such as the relay's", err)
	} else if err != nil {
		return nil, err
	}
	for id, traces := range replaced {
		for _, t := range traces {
			sign := rows[t.Content].Sign(t)
			if sign == 0 {
				return nil, doubt("weir can't find all rows of the earlier export in weir.usage, which keeps rows only " +
					"as long as usage.keep says. Work out the differences yourself, and import only those, under a new " +
					"--name")
			}
			r := *rows[t.Content]
			r.Source = id.source
			r.ID = id.id
			r.Value = string(sign) + r.Value
			switch rules := s.rules[r.Meter]; {
			case r.ID == "" && r.At.Before(s.from):
			case r.Sums && (rules == nil || rules.Aggregate == "sum"):
				s.add(r.Event, -1)
			case r.ID == "":
				kept = &r.Event
			default: // the line stays refused
				delete(s.ids, id)
			}
		}
	}
	return kept, nil
}

// differ finds the positions that have changed.
func (s *restatement) differ() error {
	positions := slices.SortedFunc(maps.Values(s.positions), func(a, b *position) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.TenantKey, b.TenantKey), cmp.Compare(a.Meter, b.Meter), a.difference.Cmp(b.difference))
	})
	for _, p := range positions {
		if _, identified := s.ids[eventID{p.Source, p.ID}]; p.replaced == nil && !identified {
			continue
		}
		e := p.Event
		e.Value = p.difference.String()
		if err := s.admit(e); err != nil {
			return err
		}
		s.changed = append(s.changed, p)
	}
	return nil
}

// admit returns a Doubt if a difference may not be one, or can't be billed.
func (s *restatement) admit(e usage.Event) error {
	const later = "To leave that usage as it is, restate only later usage, with --restate-from TIME"
	switch err := s.billable(e); {
	case s.unread != nil && e.Value[0] == '-':
		return doubt("weir would lower %s, but that event may be in a line that can't be read: %s. Correct or remove "+
			"these lines; --dry-run without --restate shows their mistakes", named(e), listed(s.unread))
	case s.first.IsZero():
		return doubt("the file has no usage, so --restate would take back all of the earlier export. If you mean that, " +
			"keep one line with the value 0")
	case e.ID == "" && e.At.Before(s.first) && s.from.IsZero():
		return doubt("the file begins after %s, which the earlier export had. If the export covers only the latest "+
			"days, add --restate-from %s. If the earlier usage was removed or has a new time, take it back with "+
			"--restate-from %s",
			named(e), stamp(s.first), stamp(e.At))
	case s.ledger.TooOld(&e):
		return doubt("%s is too old to restate: weir remembers what it has recorded only as long as usage.dedupe_window "+
			"says. "+later, named(e))
	case err != nil:
		return doubt("the difference to %s can't be billed: %v. "+later, named(e), err)
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

func named(e usage.Event) string {
	return fmt.Sprintf("the event of %q on the meter %q at %s", e.TenantKey, e.Meter, stamp(e.At))
}
