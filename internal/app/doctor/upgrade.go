package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/migrations"
)

// upgradeCheck is the check of the findings that an Upgrade gives.
const upgradeCheck = "upgrade"

// Upgrade is what an installation needs before this program can work on it. Until then no other advice can be trusted:
// the checks would judge the old schema, grants and relays by this release's rules.
type Upgrade struct {
	From  int64  `json:"from,omitempty"` // the schema's version; 0 unless it is older than this program's
	Steps []Step `json:"steps"`
}

// Step is something to do that only some installations need.
type Step struct {
	What string `json:"what"`
	Fix  string `json:"fix"`
}

// FindUpgrade compares an installation with this program, and changes nothing. It returns nil if they fit, or if the
// schema's version is unknown. db is nil if the database can't be reached.
func FindUpgrade(ctx context.Context, c *config.Config, db *connect.Pool) *Upgrade {
	u := &Upgrade{Steps: []Step{}}
	for _, old := range c.OldNames() {
		what, fix, _ := strings.Cut(old.Problem, ": ")
		u.Steps = append(u.Steps, Step{What: fmt.Sprintf("%v: %s %s", old.Origin, old.Path, what), Fix: fix})
	}
	if db != nil {
		if difference, err := migrations.Compare(ctx, db); err == nil && len(difference.Missing) > 0 {
			u.From = difference.Missing[0] - 1
		}
	}
	if u.From == 0 && len(u.Steps) == 0 {
		return nil
	}
	for _, rule := range upgradeRules {
		if u.From == 0 || u.From > rule.upTo {
			continue
		}
		subjects, err := rule.find(ctx, installation{Config: c, db: db})
		switch {
		case pgerr.Is(err, "42P01", "42703") && u.From < release11: // that schema has no such thing
		case err != nil:
			what := "weir can't tell whether " + fmt.Sprintf(rule.what, "…") + ": " + pgerr.Text(err)
			u.Steps = append(u.Steps, Step{What: what, Fix: "if so, " + rule.fix})
		case len(subjects) > 0:
			u.Steps = append(u.Steps, Step{What: fmt.Sprintf(rule.what, config.Some(subjects)), Fix: rule.fix})
		}
	}
	return u
}

// findings returns the steps, and then what every upgrade takes.
func (u *Upgrade) findings() (found []Finding) {
	level := Warn
	if u.From == 0 { // only old names are left, with which no relay starts
		level = Fail
	}
	for _, s := range u.Steps {
		found = append(found, finding(upgradeCheck, level, s.Fix, "%s", s.What))
	}
	if u.From == 0 {
		return found
	}
	fix := "stop all relays, run weir migrate up and weir migrate roles as the role that owns the schema weir and " +
		"any tables in usage.tables, and start the new relays: see docs/upgrading.md. Your application can keep writing " +
		"meanwhile. Before you begin, read CHANGELOG.md for the upgrade steps that weir can't detect"
	if len(u.Steps) > 0 {
		fix = "take the steps above. Then " + fix
	}
	return append(found, finding(upgradeCheck, Fail, fix,
		"the schema has version %d, and is older than this program, which needs %d", u.From, migrations.Latest()))
}

// Error returns the upgrade and its steps, with a line for each fact and each fix.
func (u *Upgrade) Error() string {
	var text strings.Builder
	text.WriteString("This installation needs an upgrade:")
	for _, f := range u.findings() {
		text.WriteString("\n- " + sanitize.Line(f.What) + "\n  → " + f.Fix)
	}
	return text.String()
}

// OnlyUpgrades drops all other findings if a database needs an upgrade, except that a database can't be reached.
func OnlyUpgrades(all []Finding) []Finding {
	if !slices.ContainsFunc(all, func(f Finding) bool { return f.Check == upgradeCheck }) {
		return all
	}
	return slices.DeleteFunc(all, func(f Finding) bool {
		return f.Check != upgradeCheck && (f.Check != "database" || f.Level != Fail)
	})
}
