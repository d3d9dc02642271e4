package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/exporter/stripe/combinations"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// stripeLanes are the lanes of a running relay that bill. They check their accounts at the start, every hour, and when an
// item needs it. All databases of a process share them: see on.
type stripeLanes struct {
	config *config.Config // after on, for that database
	all    shards.Set     // all databases that bill to the accounts
	log    *slog.Logger

	lanes      []*stripeLane
	metronomes []*metronomeLane
	mismatches *prometheus.CounterVec // exporter
	findings   *prometheus.GaugeVec   // exporter, severity
}

type stripeLane struct {
	checkedLane
	settings *stripe.Settings
	exporter *stripe.Exporter
}

// checkedLane is a lane whose account is checked, with any billing provider.
type checkedLane struct {
	name     string
	provider string
	records  lanes.Records
	log      *slog.Logger
	findings *prometheus.GaugeVec
	said     string                          // what was logged last, so that hourly checks don't repeat it
	issues   atomic.Pointer[[]account.Issue] // of the latest check; nil before the first
	unknown  atomic.Bool                     // that check has failed
}

func (s *stripeLanes) checked(name string, records lanes.Records) checkedLane {
	return checkedLane{name: name, provider: s.config.Provider(name), records: records, log: s.log.With("lane", name), findings: s.findings}
}

// metronomeLane is a Metronome lane of a running relay. It checks the billable metrics if it sends raw usage.
type metronomeLane struct {
	checkedLane
	exporter *metronome.Exporter
}

// billing returns the lanes of all providers.
func (s *stripeLanes) billing() (all []*checkedLane) {
	for _, l := range s.lanes {
		all = append(all, &l.checkedLane)
	}
	for _, l := range s.metronomes {
		all = append(all, &l.checkedLane)
	}
	return all
}

func newStripeLanes(c *config.Config, all shards.Set, log *slog.Logger, registry prometheus.Registerer) *stripeLanes {
	s := &stripeLanes{
		config: c,
		all:    all,
		log:    log,
		mismatches: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "weir", Subsystem: "stripe", Name: "mode_mismatches_total",
			Help: "Responses whose mode, live or test, isn't the key's, by exporter. The first one stops its lane.",
		}, []string{"exporter"}),
		findings: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "stripe", Name: "account_issues",
			Help: "Issues that the latest check of key, account and meters found, by exporter and severity: error, warning. weir doctor names them.",
		}, []string{"exporter", "severity"}),
	}
	registry.MustRegister(s.mismatches, s.findings)
	return s
}

// on returns the lanes for the work in one database.
func (s *stripeLanes) on(d *shards.Database) *stripeLanes {
	one := *s
	if one.config = d.Settings; d.Label != "" {
		one.log = s.log.With("database", d.Label)
	}
	return &one
}

// open makes the exporters of the lanes.
func (s *stripeLanes) open() error {
	for _, name := range slices.Sorted(maps.Keys(s.config.Lanes)) {
		if s.config.Lanes[name].Type == "metronome" {
			made, err := lanes.Metronome(s.config, name, s.log)
			if err != nil {
				return err
			}
			s.metronomes = append(s.metronomes, &metronomeLane{s.checked(name, made.Records()), made})
		}
		settings, ok := s.config.Lanes[name].Settings.(*stripe.Settings)
		if !ok {
			continue
		}
		made, err := lanes.Stripe(s.config, name, s.log, func(c *stripe.Config) {
			mismatches := s.mismatches.WithLabelValues(name)
			c.OnModeMismatch, c.Sparing = func(string) { mismatches.Inc() }, sparing(s.config)
		})
		if err != nil {
			return err
		}
		s.lanes = append(s.lanes, &stripeLane{s.checked(name, made.Records()), settings, made})
	}
	return nil
}

// sender returns a lane's exporter for the items of a database.
func (s *stripeLanes) sender(name string, db machine.DB) (exporter.Exporter, error) {
	for _, l := range s.lanes {
		if l.name == name {
			return l.exporter.On(machine.NewStore(db, s.config.Policy), &count.Aggregates{DB: db}, &combinations.Table{DB: db}).Sender(), nil
		}
	}
	for _, l := range s.metronomes {
		if l.name == name {
			return l.exporter, nil
		}
	}
	return lanes.New(s.config, name, s.log)
}

// firstLook limits the check of one account before the start: the relay has to start even if the provider is unreachable.
const firstLook = 5 * time.Second

// inspect checks the accounts before the first item is sent. It returns an error, which prevents the start, if the
// account of a strict lane has errors, or if a meter would bill the windows of usage.meters wrongly.
func (s *stripeLanes) inspect(ctx context.Context) error {
	for _, l := range s.metronomes {
		if !l.exporter.SendsUsage() {
			continue
		}
		if _, err := l.inspectFirst(ctx, l.inspect); err != nil {
			return err
		}
	}
	for _, l := range s.lanes {
		found, err := l.inspectFirst(ctx, l.exporter.Account().Inspect)
		if err != nil {
			return err
		}
		if wrong := broken(found); l.settings.Strict && len(wrong) > 0 {
			return fmt.Errorf("lane %s is strict, and its Stripe account has errors: %s", l.name, strings.Join(wrong, "; "))
		}
	}
	return nil
}

// inspectFirst returns the issues of the first check, or an error if a meter would bill windows wrongly.
func (l *checkedLane) inspectFirst(ctx context.Context, inspect func(context.Context) ([]account.Issue, error)) ([]account.Issue, error) {
	asking, cancel := context.WithTimeout(ctx, firstLook)
	defer cancel()
	found, err := inspect(asking)
	if ctx.Err() != nil {
		return nil, nil
	}
	l.report(found, err)
	if i := slices.IndexFunc(found, func(f account.Issue) bool { return f.Code == account.WrongFormula }); i >= 0 {
		return nil, fmt.Errorf("%s: %s", found[i].Detail, found[i].Hint)
	}
	return found, nil
}

// watch keeps checking the accounts until ctx ends.
func (s *stripeLanes) watch(ctx context.Context) {
	var all crash.Group
	for _, l := range s.lanes {
		all.Go(func() { l.exporter.Account().Watch(ctx, l.report) })
	}
	for _, l := range s.metronomes {
		if l.exporter.SendsUsage() {
			all.Go(func() { job.Run(ctx, l.log, l.job(time.Hour*time.Duration(sparing(s.config)))) })
		}
	}
	all.Wait()
}

// report sets the metrics from a check, and logs its issues if they are new.
func (l *checkedLane) report(found []account.Issue, err error) {
	l.issues.Store(&found)
	if l.unknown.Store(err != nil); err != nil {
		text := l.provider + " couldn't be asked about the lane's meters; delivering anyway"
		if l.provider == "Stripe" {
			text += ", except windows and negative values until they are known"
		}
		l.log.Warn(text, "error", err)
		l.findings.DeletePartialMatch(prometheus.Labels{"exporter": l.name})
		return
	}
	bySeverity := map[account.Severity]int{}
	var said strings.Builder
	for _, f := range found {
		bySeverity[f.Severity]++
		fmt.Fprintln(&said, f)
	}
	for _, severity := range []account.Severity{account.Error, account.Warning} {
		l.findings.WithLabelValues(l.name, string(severity)).Set(float64(bySeverity[severity]))
	}
	if said.String() == l.said {
		return
	}
	l.said = said.String()
	for _, f := range found {
		level := slog.LevelWarn
		if f.Severity == account.Error {
			level = slog.LevelError
		}
		l.log.Log(context.Background(), level, f.Detail, "code", f.Code, "meter", f.Meter, "fix", f.Hint)
	}
	if len(found) == 0 {
		l.log.Info(l.provider+" accepts the key, and the meters have no issues", "mode", l.records.Mode())
	}
}

// problems returns the errors of the latest checks. They may be an hour old, so they don't fail weir doctor.
func (s *stripeLanes) problems() (all []health.Problem) {
	for _, l := range s.billing() {
		for _, f := range *cmp.Or(l.issues.Load(), new([]account.Issue)) {
			if f.Severity == account.Error {
				detail := f.Detail
				if f.Meter != "" {
					detail = "meter " + f.Meter + ": " + detail
				}
				all = append(all, health.Problem{Code: "account." + f.Code, Level: health.Warn, Fix: f.Hint + "; weir doctor checks again at once",
					Text: fmt.Sprintf("The hourly check of the %s account of lane `%s` has found an error: %s", l.provider, l.name, detail)})
			}
		}
	}
	return all
}

// broken returns the issues that make items fail or bill them wrongly.
func broken(found []account.Issue) []string {
	var out []string
	for _, f := range found {
		if f.Severity == account.Error {
			out = append(out, f.String())
		}
	}
	return out
}

// sparing returns how many times rarer a process checks a provider's account. The relays of the first database do it at the
// usual pace, and all other groups together as often as one would.
func sparing(c *config.Config) int {
	served := c.Served()
	if len(served) == 0 || served[0] == c.Labels()[0] {
		return 1
	}
	return len(c.Labels()) / len(served)
}
