package switching

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// request says who bills usage from a time on. Without At it changes no schedule, but gives all databases the newest.
type request struct {
	Meters  []string // none: all that have cutovers
	Tenants []string // none: all
	At      time.Time
	Back    bool // another reporter bills
	// Lane bills; "" is the meter's. For another lane, Event is the provider's meter, and Customers is tenant or table.
	Lane, Event, Customers string
	// CopyLane also gets each item, as CopyEvent. The operator has confirmed that it doesn't invoice.
	CopyLane, CopyEvent string
	MayBillTwice        bool // the operator accepts the risks
}

// Cutovers are the schedules of meters after a cutover, and what that has changed, or would.
type Cutovers struct {
	action.Outcome
	Schedules []cutover.Schedule `json:"meters"`
	Changes   []Change           `json:"changes"`
	// Risks say why usage may be billed twice. They need MayBillTwice.
	Risks []string `json:"risks"`
	// Warnings say what looks like a mistake. Only a preview has them.
	Warnings []string `json:"warnings,omitempty"`
}

// Change is the effect on a meter in one database.
type Change struct {
	Database string `json:"database,omitempty"`
	Meter    string `json:"meter"`
	cutover.Effect
	// Divided are the billing periods for which two providers would bill a last value.
	Divided []cutover.Divided `json:"divided,omitempty"`
}

// oldestCutover stays clear of the 35 days after which providers refuse usage.
const oldestCutover = 30 * 24 * time.Hour

// read returns the newest schedule of each meter that has cutovers, and as Changes the databases that have another.
func read(ctx context.Context, db *admin.Database, meters []string) (*Cutovers, error) {
	stored, names, err := schedules(ctx, db, meters)
	c := &Cutovers{Schedules: []cutover.Schedule{}, Changes: []Change{}, Risks: []string{}}
	for _, name := range names {
		newest := cutover.Newest(stored[name])
		c.Schedules = append(c.Schedules, newest)
		for i, s := range stored[name] {
			if !s.Same(newest) {
				c.Changes = append(c.Changes, Change{Database: db.All[i].Label, Meter: name, Changed: true, Amount: "0"})
			}
		}
	}
	return c, err
}

// cutOver previews a cutover in all databases. With the preview's token, it makes it in one after the other. The token depends
// only on the resulting schedules, so a cutover that was interrupted is repeated with the same one. It ends
// when another cutover replaces them.
func cutOver(ctx context.Context, db *admin.Database, r request, act *action.Action) (*Cutovers, error) {
	stored, names, err := schedules(ctx, db, r.Meters)
	if err != nil {
		return nil, err
	}
	c := &Cutovers{Schedules: []cutover.Schedule{}, Changes: []Change{}, Risks: []string{}}
	var shown []string
	fresh := map[string]bool{} // no database has the meter's new schedule yet
	for _, name := range names {
		was := cutover.Newest(stored[name])
		next := was
		if !r.At.IsZero() {
			if next, err = reschedule(ctx, db, was, r); err != nil {
				return nil, err
			}
		}
		c.Schedules, fresh[name] = append(c.Schedules, next), !next.Same(was)
		if fresh[name] && !act.Yes {
			c.Warnings = append(c.Warnings, doubts(ctx, db, was, next, r)...)
		}
		for _, row := range next.Cutovers {
			text, _ := json.Marshal([]any{name, row.TenantKey, row.At, row.Route, row.Copy}) // texts and times: it can't fail
			shown = append(shown, string(text))
		}
	}
	if !act.Yes {
		unknown, err := strangers(ctx, db, r.Tenants)
		if err != nil {
			return nil, err
		}
		c.Warnings = append(c.Warnings, unknown...)
	}
	act.Database = ""
	act.Show(shown)
	var records []action.DB
	for _, d := range db.All {
		records = append(records, d.Pool)
	}
	begun := !slices.ContainsFunc(names, func(name string) bool { return fresh[name] })
	if err := act.RenewUnless(ctx, begun, records...); err != nil {
		return nil, err
	}
	set := func(tx pgx.Tx, i int) (changes []Change, err error) {
		for _, s := range c.Schedules {
			var divided []cutover.Divided
			if !r.At.IsZero() { // before Set, for which counting waits
				if divided, err = s.Divides(ctx, tx, r.At); err != nil {
					return nil, err
				}
			}
			e, err := s.Set(ctx, tx, stored[s.Meter][i])
			if err != nil {
				return nil, err
			}
			if e.SentUntil != nil && fresh[s.Meter] {
				return nil, fmt.Errorf("weir has already sent usage of %s up to %s, which would be billed twice: choose a later --at", s.Meter, units.Time(*e.SentUntil))
			}
			if e.Changed {
				changes = append(changes, Change{Database: db.All[i].Label, Meter: s.Meter, Effect: e, Divided: divided})
			}
		}
		return changes, nil
	}
	var behind []int
	for i := range db.All {
		err := action.Rehearse(ctx, db.All[i].Pool, func(tx pgx.Tx) error {
			changes, err := set(tx, i)
			c.Changes = append(c.Changes, changes...)
			if len(changes) > 0 {
				behind = append(behind, i)
			}
			return err
		})
		if err != nil {
			return nil, db.All[i].Wrap(err)
		}
	}
	c.Risks = risksOf(c.Changes)
	err = act.Do(func() error {
		if err := r.refuse(c.Changes); err != nil {
			return err
		}
		for n, i := range behind {
			err := act.Commit(ctx, db.All[i].Pool, r.words(names), func(tx pgx.Tx) error {
				changes, err := set(tx, i)
				return cmp.Or(err, r.refuse(changes))
			})
			if err != nil && n > 0 {
				err = fmt.Errorf("%w; other databases have the cutover already, so repeat this command", err)
			}
			if err != nil {
				return db.All[i].Wrap(err)
			}
		}
		return nil
	})
	c.Outcome = act.Outcome
	return c, err
}

// refuse returns an error if the changes have a risk that the operator hasn't accepted.
func (r request) refuse(changes []Change) error {
	risks := risksOf(changes)
	switch {
	case len(risks) == 0 || r.MayBillTwice:
		return nil
	case slices.ContainsFunc(changes, func(c Change) bool { return len(c.Divided) > 0 }):
		return fmt.Errorf("%s. Or accept the double billing with --may-bill-twice", strings.Join(risks, "; "))
	}
	return fmt.Errorf("%s. Choose an hour that is still to come, or accept the double billing with --may-bill-twice", risks[0])
}

func risksOf(changes []Change) []string {
	all := []string{}
	for _, c := range changes {
		of := c.Meter
		if c.Database != "" {
			of += " in " + c.Database
		}
		if c.Past {
			all = append(all, fmt.Sprintf("the cutover of %s is in the past: whatever another job has reported for the time since then is billed twice", of))
		}
		if c.SentUntil != nil {
			all = append(all, fmt.Sprintf("weir has sent usage of %s up to %s: any usage that another job or lane "+
				"reports for that time is billed twice", of, units.Time(*c.SentUntil)))
		}
		if len(c.Divided) > 0 {
			first := c.Divided[0]
			all = append(all, fmt.Sprintf("%s would move in the middle of the billing period of %s, so both providers "+
				"would bill the level for that period. Instead, move each tenant at the last full hour at or before its "+
				"renewal, and let its new contract begin then. For the first tenant, use --tenant %s --at %s",
				of, units.Plural(len(c.Divided), "tenant"), sanitize.Argument(first.TenantKey),
				units.Time(first.Ends.Truncate(time.Hour))))
		}
	}
	return all
}

// schedules returns each meter's schedule in each database, and the names of the chosen meters.
func schedules(ctx context.Context, db *admin.Database, meters []string) (stored map[string][]cutover.Schedule, names []string, err error) {
	stored, names = map[string][]cutover.Schedule{}, slices.Clone(meters)
	for _, d := range db.All {
		all, err := cutover.ReadSchedules(ctx, d.Pool)
		if err != nil {
			return nil, nil, d.Wrap(err)
		}
		for _, s := range all {
			if stored[s.Meter] = append(stored[s.Meter], s); len(meters) == 0 && len(s.Cutovers) > 0 {
				names = append(names, s.Meter)
			}
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if len(stored[name]) < len(db.All) {
			return nil, nil, fmt.Errorf("weir doesn't know the meter %s, or not in every database: add it to usage.meters, with shadow: true if another job reports it, and start the relays", name)
		}
	}
	return stored, slices.Compact(names), nil
}

// reschedule checks a request, and returns the schedule that it makes of s.
func reschedule(ctx context.Context, db *admin.Database, s cutover.Schedule, r request) (cutover.Schedule, error) {
	now, err := cutover.Now(ctx, db)
	if err != nil {
		return s, err
	}
	c := cutover.Cutover{At: r.At.UTC(), DecidedAt: now}
	if hour := c.At.Truncate(time.Hour); !hour.Equal(c.At) {
		return s, action.Inputf("a cutover must be at a full hour of UTC, since the provider's sums are for whole "+
			"hours: choose %s", units.Time(hour.Add(time.Hour)))
	}
	if !r.Back {
		if c.Route, err = routeTo(db, s, cmp.Or(r.Lane, s.Own.Lane), r.Event, r.Customers); err != nil {
			return s, err
		}
	}
	if r.CopyLane != "" {
		if c.Route == nil || r.CopyLane == c.Route.Lane {
			return s, action.Inputf("--copy-to must name a different lane from the one that bills the meter")
		}
		if c.Copy, err = routeTo(db, s, r.CopyLane, r.CopyEvent, ""); err != nil {
			return s, err
		}
	}
	next := s.With(c, r.Tenants)
	if now.Sub(c.At) > oldestCutover && !next.Same(s) {
		return s, action.Inputf("--at is more than 30 days ago, and providers refuse usage that is so old: choose a later hour")
	}
	return next, wholeSums(ctx, db, s, r)
}

// wholeSums refuses a cutover that would leave one of the provider's sums with two reporters: no comparison could tell them apart.
func wholeSums(ctx context.Context, db *admin.Database, s cutover.Schedule, r request) error {
	meters := db.Settings.Usage.Meters
	target := func(name string) [3]string {
		m := meters[name]
		return [3]string{m.Lane, m.Feature, cmp.Or(m.Feature, m.Event, name)}
	}
	for other := range sorted.Map(meters) {
		if target(other) == target(s.Meter) && !slices.Contains(r.Meters, other) {
			return fmt.Errorf("the meters %s and %s are sent to the same meter at the provider, so they need the same "+
				"cutover: name both", s.Meter, other)
		}
	}
	for _, d := range db.All {
		if len(r.Tenants) == 0 {
			break
		}
		others, err := cutover.Fellows(ctx, d.Pool, s.Own.Lane, r.Tenants)
		if err != nil {
			return d.Wrap(err)
		}
		if len(others) > 0 {
			return action.Inputf("all tenants of one customer need the same cutover: add --tenant for %s", config.Some(others))
		}
	}
	return nil
}

// routeTo returns how a meter's items reach a lane. What the request doesn't say stays as it last was for that lane.
func routeTo(db *admin.Database, s cutover.Schedule, lane, event, customers string) (*cutover.Route, error) {
	settings := db.Settings.Lanes[lane]
	if settings == nil {
		return nil, action.Inputf("there is no lane %s: add it to the configuration of this command and of the relays", lane)
	}
	if lane == s.Own.Lane {
		if event != "" || customers != "" {
			return nil, action.Inputf("--event and --customers are only for another lane: leave them out. For the " +
				"meter's own lane, set them in usage.meters")
		}
		return &s.Own, nil
	}
	route := cutover.Route{Lane: lane, MappingVersion: "1", Payload: map[string]string{}, NeedsCustomer: s.Own.NeedsCustomer}
	for _, c := range s.Cutovers {
		for _, earlier := range []*cutover.Route{c.Copy, c.Route} {
			if earlier != nil && earlier.Lane == lane {
				route = *earlier
			}
		}
	}
	if db.Settings.Bills(lane) {
		account := db.Settings.Account(lane)
		route.Account = account.ID
		route.MappingVersion = account.MappingVersion
	}
	if event != "" {
		route.Payload = map[string]string{"meter": event}
	}
	if customers != "" {
		route.NeedsCustomer = customers == "table"
	}
	e, err := lanes.New(db.Settings, lane, db.Logger)
	if err != nil {
		return nil, err
	}
	if scoped, ok := e.(exporter.Scoped); ok && cmp.Or(scoped.Scope().Mode, s.Mode) != s.Mode {
		return nil, fmt.Errorf("%s is billed in %s mode, but lane %s sends in %s mode: change the lane's API key, or "+
			"run weir usage mode", s.Meter, s.Mode, lane, scoped.Scope().Mode)
	}
	return &route, nil
}

// words describes a request for the record.
func (r request) words(meters []string) string {
	text := "meters " + strings.Join(meters, ", ")
	if r.At.IsZero() {
		return text + ", as in the other databases"
	}
	if len(r.Tenants) > 0 {
		text += ", tenants " + strings.Join(r.Tenants, ", ")
	}
	text += ", from " + units.Time(r.At)
	switch {
	case r.Back:
		text += ", back to another reporter"
	case r.Lane != "":
		text += ", to lane " + r.Lane
	}
	if r.CopyLane != "" {
		text += ", copied to lane " + r.CopyLane + ", which doesn't invoice"
	}
	return text
}

// strangers warns of tenants that no database knows.
func strangers(ctx context.Context, db *admin.Database, tenants []string) (warnings []string, err error) {
	for _, d := range db.All {
		if len(tenants) == 0 {
			break
		}
		if tenants, err = cutover.Strangers(ctx, d.Pool, tenants); err != nil {
			return nil, d.Wrap(err)
		}
	}
	if len(tenants) > 0 {
		warnings = append(warnings, fmt.Sprintf("weir has counted no usage of %s, and knows no customer or billing "+
			"period under that name: check --tenant", config.Some(tenants)))
	}
	return warnings, nil
}
