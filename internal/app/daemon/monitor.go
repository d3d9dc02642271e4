package daemon

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/relay"
)

// record adds what keeps in the database what the console and weir top show of a relay, and the jobs that look for
// problems and publish them. Those share one connection.
func (w *work) record(reconcilers map[string]*reconcile.Reconciler) *monitor.Recorder {
	c := w.Settings
	recorder := &monitor.Recorder{DB: w.Pool, Status: w.relay.Status, Redact: c.Redact, Logger: w.log}
	recorder.Verifying = func(lane string) *reconcile.Verifying {
		if !c.Confirms(lane) {
			return nil
		}
		return reconcilers[lane].Verifying(c.ReconcileRequired())
	}
	auditor := &queue.Auditor{DB: w.Pool, Changes: recorder.Changes, Settings: c}
	watched := admin.Of(w.with.All, w.Database, w.log)
	watch := &healthWatch{read: watched.Overview, changes: recorder.Changes}
	watch.log = &problemLog{log: w.log, history: &w.with.logged, database: w.Label}
	watch.standstill = &w.standstill
	watch.own = func() (relay.Status, bool) { return w.relay.Status(), w.outage.recovered() }
	watch.current.set(time.Now())
	var lock sync.Mutex
	w.jobs = append(append(w.jobs, auditor.Jobs(&lock)...), watch.job(&lock, w.outage.recovered))
	w.loops = append(w.loops, recorder.Run)
	w.metrics.Add(metric.Scraped(watch.scrape))
	return recorder
}
