package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// billingLanes are the lanes of a running relay that bill. They check their accounts at the start, every hour, and when an
// item needs it. All databases of a process share them: see on.
type billingLanes struct {
	config *config.Config // after on, for that database
	log    *slog.Logger

	lanes      []*billingLane
	holds      *periods.Holds         // after on, of that database
	secrets    *secretWatch           // also of the lanes that don't bill
	mismatches *prometheus.CounterVec // exporter
	findings   *prometheus.GaugeVec   // exporter, severity
}

// billingLane is one of them.
type billingLane struct {
	*destination
	lanes.Billing
	provider string
	findings *prometheus.GaugeVec
}

func newBillingLanes(c *config.Config, log *slog.Logger, registry prometheus.Registerer) *billingLanes {
	var metrics metric.Set
	s := &billingLanes{config: c, log: log, secrets: &secretWatch{config: c}}
	s.mismatches = metrics.Counter("stripe_mode_mismatches_total",
		"Responses whose mode, live or test, isn't the key's, by exporter. The first one stops its lane.", "exporter")
	s.findings = metrics.Gauge("stripe_account_issues",
		"Issues that the latest check of key, account and meters found, by exporter and severity: error, warning. "+
			"weir doctor names them.", "exporter", "severity")
	registry.MustRegister(metrics...)
	return s
}

// on returns the lanes for the work in one database.
func (s *billingLanes) on(d *shards.Database) *billingLanes {
	one := *s
	one.holds = &periods.Holds{}
	if one.config = d.Settings; d.Label != "" {
		one.log = s.log.With("database", d.Label)
	}
	return &one
}

// open makes the exporters of the lanes.
func (s *billingLanes) open() error {
	with := lanes.Running{
		Sparing:    sparing(s.config),
		Mismatches: func(lane string) func() { return s.mismatches.WithLabelValues(lane).Inc },
	}
	for name := range sorted.Map(s.config.Lanes) {
		if !s.config.Bills(name) {
			continue
		}
		b, err := lanes.OpenBilling(s.config, name, s.log, with)
		if err != nil {
			return err
		}
		provider := s.config.Provider(name)
		d := &destination{name: name, check: "hourly check of the " + provider + " account", log: s.log.With("lane", name)}
		l := &billingLane{destination: d, Billing: b, provider: provider, findings: s.findings}
		d.ask = b.Inspect
		d.tell = l.report
		s.lanes = append(s.lanes, l)
	}
	return nil
}

// sender returns a lane's exporter for the items of a database.
func (s *billingLanes) sender(name string, db machine.DB) (exporter.Exporter, error) {
	for _, l := range s.lanes {
		if l.name == name {
			return l.On(db, s.holds), nil
		}
	}
	return lanes.New(s.config, name, s.log)
}

// inspect checks the accounts before the first item is sent. It returns an error, which prevents the start, if the
// account of a strict lane has errors.
func (s *billingLanes) inspect(ctx context.Context) error {
	for _, l := range s.lanes {
		l.inspect(ctx, firstLook)
		var wrong []string
		for _, p := range l.found.get() {
			if p.Fails() {
				wrong = append(wrong, p.Name()+": "+withMeter(p)+": "+p.Fix)
			}
		}
		if s.config.Account(l.name).Strict && len(wrong) > 0 {
			return fmt.Errorf("lane %s is strict, and its %s account has errors: %s",
				l.name, l.provider, strings.Join(wrong, "; "))
		}
	}
	return nil
}

// jobs keep checking the accounts after inspect.
func (s *billingLanes) jobs() (jobs []job.Job) {
	every := time.Hour * time.Duration(sparing(s.config))
	for _, l := range s.lanes {
		j := l.job(every, every/15)
		if l.Watch != nil {
			j.Run = job.Infallible(func(ctx context.Context) { l.Watch(ctx, l.report) })
		} else {
			j.First = j.Pause()
		}
		jobs = append(jobs, j)
	}
	return append(jobs, s.secrets.job())
}

// report sets the metrics from a check, and logs what is new.
func (l *billingLane) report(found []problem.Case, err error) {
	wasUnknown := l.unknown.Swap(err != nil)
	if err != nil {
		if !wasUnknown {
			l.log.Warn(l.provider+" couldn't be asked about the lane's meters; "+l.Uninspected, "error", err)
		}
		l.findings.DeletePartialMatch(prometheus.Labels{"exporter": l.name})
		return
	}
	if len(found) == 0 && (wasUnknown || len(l.found.get()) > 0) {
		l.log.Info(l.provider+" accepts the API key, and the meters have no issues", "mode", l.Records.Mode(),
			"problem", "account")
	}
	l.note(found)
	wrong := len(l.problems())
	l.findings.WithLabelValues(l.name, "error").Set(float64(wrong))
	l.findings.WithLabelValues(l.name, "warning").Set(float64(len(found) - wrong))
}

func (s *billingLanes) problems() (all []problem.Case) {
	for _, l := range s.lanes {
		all = append(all, l.problems()...)
	}
	return append(all, s.secrets.found.get()...)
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
