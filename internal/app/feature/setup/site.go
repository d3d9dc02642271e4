package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// site is what there is before weir init.
type site struct {
	app            *kit.App
	settings       *config.Config
	file, text     string // of the settings; text is "" if there is no such file
	lane, provider string

	ask func(propose.Question) (int, bool) // nil with --apply

	propose.Installation
	keyless bool // the lane's settings don't reach a provider yet
}

func inspect(ctx context.Context, a *kit.App) (*site, error) {
	s := &site{app: a}
	_, err := os.Stat(a.Cobra.Flag("config").Value.String())
	if a.Changed("config") && errors.Is(err, os.ErrNotExist) {
		return nil, action.Inputf("the file in --config doesn't exist: create it as an empty file, " +
			"or leave the flag out to use weir.yaml")
	}
	if err := a.Connect(ctx, kit.OneDatabase); err != nil {
		return nil, err
	}
	s.settings = a.Settings
	s.file = cmp.Or(a.Settings.File(), config.DefaultFile)
	text, err := os.ReadFile(s.file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	s.text = string(text)
	billing := a.DB.BillingLanes("")
	if len(billing) != 1 {
		return nil, action.Inputf("weir init works only if the settings have exactly one lane (destination) that bills, "+
			"such as Stripe: write usage.tables by hand instead. "+
			"To send the rows of an outbox table, see %s", propose.OutboxPage)
	}
	s.lane = billing[0]
	s.provider = a.Settings.Provider(s.lane)
	s.Installation, err = propose.ReadInstallation(ctx, a.DB)
	return s, err
}

func (s *site) configured() bool { return len(s.settings.Usage.Meters) > 0 }

var errSetUp = action.Inputf("these meters are set up already, and weir init doesn't change existing meters. " +
	"To change one, edit usage.tables and run weir migrate up. To start sending a meter that is in shadow mode, " +
	"run weir usage cutover")

// keepMeters notes which meters stay as they are. If all do, it refuses answers that would have no effect.
func (s *site) keepMeters(p *propose.Proposal) error {
	var kept []string
	for _, m := range p.Meters {
		if _, followed := s.settings.Usage.Tables[p.Entry].Meters[m.Name]; followed {
			kept = append(kept, m.Name)
		}
	}
	if len(kept) == len(p.Meters) && !s.has(p) {
		return errSetUp
	}
	if _, exists := s.settings.Usage.Tables[p.Entry]; exists || len(kept) > 0 {
		p.Note("The existing settings for %s stay as they are, even if the guesses here differ. Only new meters are added.",
			p.Table)
	}
	return nil
}

// has reports whether the settings say what a proposal does.
func (s *site) has(p *propose.Proposal) bool {
	old, exists := s.settings.Usage.Tables[p.Entry]
	old.Meters = maps.Clone(old.Meters)
	maps.DeleteFunc(old.Meters, func(name string, _ follow.Meter) bool { return p.Followed.Meters[name].Value == "" })
	return exists && reflect.DeepEqual(old, p.Followed) && s.answered(p.OldJob) ||
		strings.Contains(s.text, strings.TrimSuffix(p.Command(), " --convert"))
}

// answered reports whether a meter was set up with this answer to --old-job.
func (s *site) answered(oldJob string) bool {
	for _, m := range s.settings.Usage.Meters {
		if m.Shadow == (oldJob == "yes") {
			return true
		}
	}
	return oldJob == ""
}

// stay ends a repeated run that names nothing to set up.
func (s *site) stay(ctx context.Context, oldJob string, apply bool) error {
	if !s.answered(oldJob) {
		return errSetUp
	}
	w := s.app.Result(propose.Proposal{Settings: s.text})
	w.Say("weir is set up already, so nothing was changed in %s. To add a meter, give --meter.", s.file)
	if apply {
		return s.app.Call(ctx, w, "migrate", "up")
	}
	return nil
}

// plan makes a proposal with its settings and SQL.
func (s *site) plan(ctx context.Context, given propose.Answers) (*propose.Proposal, error) {
	asking, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	account, unread := lanes.ExistingMeters(asking, s.settings, s.lane, s.app.Log())
	existing := slices.Sorted(maps.Keys(account))
	s.keyless = kit.Misused(unread)
	emptied, err := s.Emptied(ctx, s.app.DB, s.settings.Subscriptions.Emptied())
	if err != nil {
		return nil, err
	}
	p, err := propose.New(ctx, s.app.DB.Pool, given,
		propose.Site{Meters: existing, Followed: s.settings.Usage.Tables, Attached: s.Attached, Emptied: emptied, Ask: s.ask})
	if err != nil {
		return nil, err
	}
	for _, m := range p.Meters {
		if _, kept := s.settings.Usage.Meters[m.Name]; !kept {
			if err := account.Refuses(m.Name, p.AggregateOf(m)); err != nil {
				return nil, fmt.Errorf("nothing was changed: %w", err)
			}
		}
	}
	if unread != nil {
		p.Note("weir couldn't read which meters %s already has: %s", s.provider, kit.ErrorLine(unread))
	}
	isNew := func(m propose.Meter) bool { return !slices.Contains(existing, m.Name) }
	if len(existing) > 0 && slices.ContainsFunc(p.Meters, isNew) {
		p.Note("%s has the meters %s. To use one, write --meter NAME=COLUMN.", s.provider, config.Some(existing))
	}
	if s.settings.Usage.Tables == nil && slices.Contains(s.Attached, p.TableSQL) && !p.Convert {
		return nil, action.Inputf("weir already counts the rows of %s by a mark (an extra column), "+
			"and weir init doesn't change such a table. To convert it into an entry of usage.tables, add --convert", p.Table)
	}
	if err := s.follow(ctx, p); err != nil {
		return nil, err
	}
	if err := s.admit(ctx, p, len(given.Meters) == 0); err != nil {
		return nil, err
	}
	if err := s.keepMeters(p); err != nil {
		return nil, err
	}
	p.Try(ctx)
	if ctx.Err() != nil {
		return nil, errors.New("interrupted: nothing was changed")
	}
	p.Settings, err = p.MergeSettings(ctx, s.settings, s.text, s.lane, s.ViewSQL)
	return p, err
}

// follow gives a proposal its entry of usage.tables, and refuses one that would make the settings invalid.
func (s *site) follow(ctx context.Context, p *propose.Proposal) error {
	if err := p.Follow(ctx, s.app.DB); err != nil {
		return err
	}
	next := follow.Settings{Tables: map[string]follow.Table{p.Entry: p.Followed}, Meters: map[string]count.Meter{}}
	for _, m := range p.Meters {
		meter := count.DefaultMeter()
		meter.Aggregate = cmp.Or(s.settings.Usage.Meters[m.Name].Aggregate, p.AggregateOf(m))
		next.Meters[m.Name] = meter
	}
	if next.NeedsCounters(p.Entry) {
		p.Note("%s changes with each update of a row, so weir treats the rows as counters. "+
			"It bills each increase when it happens.", p.At)
		p.At = ""
		p.Rows = "counters"
		return s.follow(ctx, p)
	}
	p.SQL = "-- weir migrate sql prints the SQL for these settings.\n"
	return cmp.Or(count.ValidateMeters(next.Meters), next.Validate())
}

// admit refuses a proposal that doesn't fit what is set up.
func (s *site) admit(ctx context.Context, p *propose.Proposal, guessed bool) error {
	tables := s.settings.Usage.Tables
	detached := tables != nil && len(tables) == 0
	switch view := s.settings.Usage.CustomersView(); {
	case s.configured() && guessed && !s.has(p) && !detached:
		return fmt.Errorf("%s has meters already, so weir guesses none: name each with --meter", s.file)
	case view == propose.OwnView && p.CustomersView() == follow.CustomersView: // it was made from the same answers
	case (s.configured() || view != "") && view != p.CustomersView():
		return fmt.Errorf("%s already finds each tenant's customer in another way than weir init would. Add --tenant, "+
			"and --customers-from with the view that those settings use, or edit usage.tables by hand", s.file)
	}
	if p.OldJob != "yes" {
		return nil
	}
	for _, m := range p.Meters {
		was, billed := s.settings.Usage.Meters[m.Name]
		if was.Shadow {
			continue
		}
		known, err := s.Bills(ctx, s.app.DB, m.Name)
		if err != nil {
			return err
		}
		if billed || known {
			return fmt.Errorf("weir bills the meter %s already, so --old-job yes can't apply to it. "+
				"To hand the meter back to your job, run weir usage cutover --back", m.Name)
		}
	}
	return nil
}

// apply carries out a proposal of plan.
//
// THE ORDER MATTERS: the settings come before the schema, which notes whether a meter begins in shadow mode. The table
// comes last in the database, since a repeated run takes it for the sign that all is done.
func (s *site) apply(ctx context.Context, w kit.Text, p *propose.Proposal) error {
	a := s.app
	if p.Settings != s.text {
		if err := os.WriteFile(s.file, []byte(p.Settings), 0o644); err != nil {
			return err
		}
		w.Say("Wrote %s.", s.file)
	}
	if s.ViewSQL != "" && (p.Convert || !s.configured()) || slices.Contains(s.Attached, p.TableSQL) {
		w.Say("Next: if you have edited the views weir.source_…, copy those edits into the settings. " +
			"Then run weir migrate up, which previews the conversion.")
		return nil
	}
	if err := a.Call(ctx, w, "migrate", "up"); err != nil {
		return err
	}
	p.Applied = true
	w.Say("From now on, weir records new rows of %s as usage.", p.Table)
	if len(p.Unsure) > 0 {
		w.Say("Check the guesses marked Unsure above before you run weir. "+
			"To correct one, edit %s and run weir migrate up.", s.file)
	}
	if s.configured() && p.Settings != s.text {
		w.Say("Restart any relay that runs, so that it knows the new meters.")
	}
	if err := s.adviseOnWAL(ctx, w); err != nil {
		return err
	}
	switch {
	case p.OldJob == "yes":
		w.Say("Next: weir run. It counts the usage, but sends nothing yet. docs/billing/cutover.md shows how to compare " +
			"weir's numbers with your job's, and how to switch over.")
	case s.keyless:
		w.Say("Next: put your API key for %s in %s.\nThen run weir usage meters --apply and weir run.",
			s.provider, s.settings.KeyPlaces(s.lane))
	default:
		var said strings.Builder
		if err := a.Call(ctx, &said, "usage", "meters", "--apply"); err != nil {
			fmt.Fprint(w, said.String())
			w.Say("Everything is set up except the meters at %s. To try again: weir usage meters --apply", s.provider)
			return err
		}
		w.Say("Next: weir run. %s bills a meter once a customer subscribes to a price on it.", s.provider)
	}
	return nil
}

// adviseOnWAL says what to do before the first relay starts, if that would fail to read the WAL.
func (s *site) adviseOnWAL(ctx context.Context, w kit.Text) error {
	if !s.settings.Replication.Enabled {
		return nil
	}
	decodes, err := doctor.Decodes(ctx, s.app.DB.Pool)
	if err == nil && !decodes {
		w.Say("Relays can't read this server's WAL. Set wal_level = logical and restart Postgres, " +
			"or let them poll with WEIR_REPLICATION_ENABLED=false. The bills are the same either way.")
	}
	return err
}
