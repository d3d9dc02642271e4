package web

import (
	"maps"
	"time"
)

// Keep stores a result under a name, as a job that has ended. A form can then lead to an address that shows the
// result, so that Back and Reload send no form again.
func (all *Jobs) Keep(name string, result any) {
	j := &Job{Stop: func() {}, Done: make(chan struct{}), Result: result, Ended: time.Now()}
	close(j.Done)
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byName == nil {
		all.byName = map[string]*Job{}
	}
	maps.DeleteFunc(all.byName, func(_ string, old *Job) bool { return !old.Running() && time.Since(old.Ended) > KeepJobs })
	all.byName[name] = j
}
