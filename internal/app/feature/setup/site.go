package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/core/action"
)

// site is what there is before weir init.
type site struct {
	app            *kit.App
	settings       *config.Config
	file, text     string // of the settings; text is "" if there is no such file
	lane, provider string

	propose.Installation
	keyless bool // the lane's settings don't reach a provider yet
}

func inspect(ctx context.Context, a *kit.App) (*site, error) {
	s := &site{app: a}
	_, err := os.Stat(a.Cobra.Flag("config").Value.String())
	if a.Changed("config") && errors.Is(err, os.ErrNotExist) {
		return nil, action.Inputf("--config names no file: create an empty one, or leave the flag out for weir.yaml")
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
		return nil, action.Inputf("weir init needs exactly one lane that bills: use weir usage attach instead")
	}
	s.lane = billing[0]
	s.provider = a.Settings.Provider(s.lane)
	s.Installation, err = propose.ReadInstallation(ctx, a.DB)
	return s, err
}

func (s *site) configured() bool { return len(s.settings.Usage.Meters) > 0 }

var errSetUp = action.Inputf("these meters are set up already, and weir init changes none: to start again, run " +
	"weir usage detach and remove them from the settings; to end shadow mode, run weir usage cutover")

// keepMeters notes which meters stay as they are. If all do, it refuses answers that would have no effect.
func (s *site) keepMeters(p *propose.Proposal) error {
	var kept []string
	for _, m := range p.Meters {
		if _, exists := s.settings.Usage.Meters[m.Name]; exists {
			kept = append(kept, m.Name)
		}
	}
	if len(kept) == 0 || !slices.Contains(s.Attached, p.TableSQL) {
		return nil
	}
	if len(kept) == len(p.Meters) && !strings.Contains(s.text, p.Command()) {
		return errSetUp
	}
	p.Note("Meters that the table has already stay as they are, whatever is shown for %s.", config.Some(kept))
	return nil
}

// stay ends a repeated run that names nothing to set up.
func (s *site) stay(oldJob string) error {
	if oldJob != "" && !strings.Contains(s.text, "--old-job "+oldJob) {
		return errSetUp
	}
	s.app.Result(propose.Proposal{Settings: s.text}).
		Say("weir is set up already, so nothing was changed. weir doctor checks it, and --meter adds a meter.")
	return nil
}

// plan makes a proposal with its settings and SQL.
func (s *site) plan(ctx context.Context, given propose.Answers) (*propose.Proposal, error) {
	asking, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	existing, unread := lanes.ExistingMeters(asking, s.settings, s.lane, s.app.Log())
	s.keyless = kit.Misused(unread)
	p, err := propose.New(ctx, s.app.DB, given, existing)
	if err != nil {
		return nil, err
	}
	if unread != nil {
		p.Note("The meters at %s weren't read: %s", s.provider, kit.ErrorLine(unread))
	}
	isNew := func(m propose.Meter) bool { return !slices.Contains(existing, m.Name) }
	if len(existing) > 0 && slices.ContainsFunc(p.Meters, isNew) {
		p.Note("%s has the meters %s. To use one, write --meter NAME=COLUMN.", s.provider, config.Some(existing))
	}
	if err := s.admit(ctx, p, len(given.Meters) == 0); err != nil {
		return nil, err
	}
	if err := s.keepMeters(p); err != nil {
		return nil, err
	}
	if p.Settings, err = p.MergeSettings(ctx, s.settings, s.text, s.lane); err != nil {
		return nil, err
	}
	var sql strings.Builder
	sql.WriteString(s.CreateViewSQL(p))
	args := []string{"usage", "attach", p.TableSQL, "--map", "tenant_key=" + p.TenantSQL, "--map", "at=" + p.At}
	// A column that happens to have one of these names may hold anything, such as an API key.
	args = append(args, "--map", "key=NULL", "--map", "dimensions='{}'::jsonb")
	err = s.app.Call(ctx, &sql, append(args, p.RowFlags()...)...)
	p.SQL = sql.String()
	return p, err
}

// admit refuses a proposal that doesn't fit what is set up.
func (s *site) admit(ctx context.Context, p *propose.Proposal, guessed bool) error {
	switch view := s.settings.Usage.CustomersFrom; {
	case s.configured() && guessed && !strings.Contains(s.text, p.Command()):
		return fmt.Errorf("%s has meters already, so weir guesses none: run the command that it quotes, "+
			"or name each with --meter", s.file)
	case (s.configured() || view != "") && view != p.CustomersView():
		return fmt.Errorf("%s says in another way who pays: add --customers-from with its view and --tenant, "+
			"or use weir usage attach", s.file)
	}
	if s.HasView && p.View == "" && p.CustomersView() != "" {
		p.Note("%s exists, and stays as it is. It must name the same tenants.", propose.OwnView)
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
			return fmt.Errorf("weir bills %s already: leave it to the job with weir usage cutover --back", m.Name)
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
	if err := s.CreateView(ctx, a.DB.Pool, p); err != nil {
		return fmt.Errorf("create %s: %s", propose.OwnView, kit.ErrorLine(err))
	}
	if p.Settings != s.text {
		if err := os.WriteFile(s.file, []byte(p.Settings), 0o644); err != nil {
			return err
		}
		w.Say("Wrote %s.", s.file)
	}
	if err := a.Call(ctx, w, "migrate", "up"); err != nil {
		return err
	}
	if err := a.Call(ctx, io.Discard, "usage", "attach", p.TableSQL, "--apply"); err != nil {
		return err
	}
	p.Applied = true
	w.Say("New rows of %s count from now on.", p.Table)
	if s.configured() && p.Settings != s.text {
		w.Say("Restart any relay that runs, so that it knows the new meters.")
	}
	switch {
	case p.OldJob == "yes":
		w.Say("Next: weir run. It sends nothing yet: docs/cutover.md shows how to compare it with your job.")
	case s.keyless:
		w.Say("Next: give weir the key of %s, and run weir usage meters --apply and weir run.", s.provider)
	default:
		var said strings.Builder
		if err := a.Call(ctx, &said, "usage", "meters", "--apply"); err != nil {
			fmt.Fprint(w, said.String())
			w.Say("Only the meters at %s aren't set up. To try again: weir usage meters --apply", s.provider)
			return err
		}
		w.Say("Next: weir run. %s bills a meter once a customer subscribes to a price on it.", s.provider)
	}
	return nil
}
