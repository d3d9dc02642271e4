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

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/action"
)

// site is what there is before weir init.
type site struct {
	app            *kit.App
	settings       *config.Config
	file, text     string // of the settings; text is "" if there is no such file
	lane, provider string

	installed bool     // the database has weir's schema,
	attached  []string // these attached tables,
	viewed    bool     // and ownView
	readers   string   // the other roles that may read weir.customers
	keyless   bool     // the lane's settings don't reach a provider yet
}

const siteSQL = `
SELECT to_regclass('weir.cutovers') IS NOT NULL,
       ARRAY(SELECT attrelid::regclass::text
               FROM pg_attribute
               JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
              WHERE attname = 'weir_xact' AND pg_get_expr(adbin, adrelid) = 'pg_current_xact_id()'
                AND EXISTS (SELECT FROM pg_views WHERE schemaname = 'weir' AND starts_with(viewname, 'source_'))),
       to_regclass($1) IS NOT NULL,
       (SELECT coalesce(string_agg(DISTINCT grantee::regrole::text, ', '), '')
          FROM pg_class, aclexplode(relacl)
         WHERE oid = to_regclass('weir.customers') AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner))`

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
	rows := fetch.Rows(ctx, a.DB, "look for weir's schema", siteSQL, ownView)
	return s, rows.One(&s.installed, &s.attached, &s.viewed, &s.readers)
}

func (s *site) configured() bool { return len(s.settings.Usage.Meters) > 0 }

var errSetUp = action.Inputf("these meters are set up already, and weir init changes none: to start again, run " +
	"weir usage detach and remove them from the settings; to end shadow mode, run weir usage cutover")

// keepMeters notes which meters stay as they are. If all do, it refuses answers that would have no effect.
func (s *site) keepMeters(p *proposal) error {
	var kept []string
	for _, m := range p.Meters {
		if _, exists := s.settings.Usage.Meters[m.Name]; exists {
			kept = append(kept, m.Name)
		}
	}
	if len(kept) == 0 || !slices.Contains(s.attached, p.table.SQL) {
		return nil
	}
	if len(kept) == len(p.Meters) && !strings.Contains(s.text, p.command()) {
		return errSetUp
	}
	p.note("Meters that the table has already stay as they are, whatever is shown for %s.", config.Some(kept))
	return nil
}

// stay ends a repeated run, and refuses answers that would have no effect.
func (s *site) stay(given answers) error {
	for _, answer := range given.pairs() {
		if !strings.Contains(s.text, " "+answer+" ") {
			return errSetUp
		}
	}
	s.app.Result(proposal{Settings: s.text}).
		Say("weir is set up already, so nothing was changed. weir doctor checks it, and --meter adds a meter.")
	return nil
}

// plan makes a proposal with its settings and SQL.
func (s *site) plan(ctx context.Context, given answers) (*proposal, error) {
	c, err := readCatalog(ctx, s.app.DB)
	if err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	existing, unread := lanes.ExistingMeters(asking, s.settings, s.lane, s.app.Log())
	s.keyless = kit.Misused(unread)
	p, err := propose(ctx, c, given, existing)
	if err != nil {
		return nil, err
	}
	if unread != nil {
		p.note("The meters at %s weren't read: %s", s.provider, kit.ErrorLine(unread))
	}
	isNew := func(m meter) bool { return !slices.Contains(existing, m.Name) }
	if len(existing) > 0 && slices.ContainsFunc(p.Meters, isNew) {
		p.note("%s has the meters %s. To use one, write --meter NAME=COLUMN.", s.provider, config.Some(existing))
	}
	if err := s.admit(ctx, p, len(given.Meters) == 0); err != nil {
		return nil, err
	}
	if err := s.keepMeters(p); err != nil {
		return nil, err
	}
	if p.Settings, err = p.settings(ctx, c, s.settings, s.text, s.lane); err != nil {
		return nil, err
	}
	var sql strings.Builder
	sql.WriteString(s.createViewSQL(p))
	args := []string{"usage", "attach", p.table.SQL, "--map", "tenant_key=" + p.tenantSQL, "--map", "at=" + p.At}
	// A column that happens to have one of these names may hold anything, such as an API key.
	args = append(args, "--map", "key=NULL", "--map", "dimensions='{}'::jsonb")
	err = s.app.Call(ctx, &sql, append(args, p.rowFlags()...)...)
	p.SQL = sql.String()
	return p, err
}

// admit refuses a proposal that doesn't fit what is set up.
func (s *site) admit(ctx context.Context, p *proposal, guessed bool) error {
	if p.View != "" && !strings.Contains(p.View, ".") {
		p.View = "public." + p.View
	}
	switch view := s.settings.Usage.CustomersFrom; {
	case s.configured() && guessed && !strings.Contains(s.text, p.command()):
		return fmt.Errorf("%s has meters already, so weir guesses none: run the command that it quotes, "+
			"or name each with --meter", s.file)
	case (s.configured() || view != "") && view != p.customersView():
		return fmt.Errorf("%s says in another way who pays: add --customers-from with its view and --tenant, "+
			"or use weir usage attach", s.file)
	}
	if s.viewed && p.viewSQL != "" {
		p.note("%s exists, and stays as it is. It must name the same tenants.", ownView)
	}
	if p.View != "" {
		if _, err := s.app.DB.Exec(ctx, "SELECT tenant_key, customer FROM "+p.View+" LIMIT 0"); err != nil {
			return fmt.Errorf("--customers-from: %s", kit.ErrorLine(err))
		}
	}
	if p.OldJob != "yes" {
		return nil
	}
	for _, m := range p.Meters {
		was, billed := s.settings.Usage.Meters[m.Name]
		if was.Shadow {
			continue
		}
		if !billed && s.installed {
			rows := fetch.Rows(ctx, s.app.DB, "look at the meters", `SELECT weir.bills('', $1, now())`, m.Name)
			if err := rows.One(&billed); err != nil {
				return err
			}
		}
		if billed {
			return fmt.Errorf("weir bills %s already: leave it to the job with weir usage cutover --back", m.Name)
		}
	}
	return nil
}

// createViewSQL returns the statements that create ownView, or "".
func (s *site) createViewSQL(p *proposal) string {
	if s.viewed || p.viewSQL == "" {
		return ""
	}
	sql := "CREATE VIEW " + ownView + " AS\n" + p.viewSQL + ";\n"
	if s.readers != "" {
		sql += "GRANT SELECT ON " + ownView + " TO " + s.readers + ";\n"
	}
	return sql + "\n"
}

// apply carries out a proposal of plan.
//
// THE ORDER MATTERS: the settings come before the schema, which notes whether a meter begins in shadow mode. The table
// comes last in the database, since a repeated run takes it for the sign that all is done.
func (s *site) apply(ctx context.Context, w kit.Text, p *proposal) error {
	a := s.app
	if sql := s.createViewSQL(p); sql != "" {
		err := pgx.BeginFunc(ctx, a.DB, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol)
			return err
		})
		if err != nil {
			return fmt.Errorf("create %s: %s", ownView, kit.ErrorLine(err))
		}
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
	if err := a.Call(ctx, io.Discard, "usage", "attach", p.table.SQL, "--apply"); err != nil {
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
