package daemon

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/usage/count"
)

// recorder returns what keeps in the database what the console and weir top show of a relay.
func (s *site) recorder(r *relay.Relay, usage worker, reconcilers map[string]*reconcile.Reconciler) *monitor.Recorder {
	c := s.Settings
	recorder := &monitor.Recorder{DB: s.Pool, Status: r.Status, Redact: c.Redact, Logger: s.accounts.log}
	recorder.Verifying = func(lane string) *monitor.Verifying {
		if !c.Confirms(lane) {
			return nil
		}
		return monitor.VerifyingAfter(reconcilers[lane].Failure(), c.ReconcileRequired())
	}
	if counter, counts := usage.(interface{ Status() count.Status }); counts {
		recorder.Usage = counter.Status
	}
	return recorder
}

// watchJobs returns the jobs that look for problems, and publish them. They share one connection.
func (s *site) watchJobs(changes func() int64, registry prometheus.Registerer) []job.Job {
	auditor := &monitor.Auditor{DB: s.Pool, Changes: changes, Settings: s.Settings, Checks: s.with.Checks}
	log := s.accounts.log
	watch := &healthWatch{read: admin.Of(s.with.All, s.Database, log).Overview, changes: changes, log: log}
	registry.MustRegister(watch)
	var lock sync.Mutex
	return append(auditor.Jobs(&lock), watch.job(&lock))
}
