package daemon

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// secretWatch reports the lanes whose secret was replaced by one that can't be used. Such a lane works until its old
// secret expires or its relay restarts, so nothing else would tell in time.
type secretWatch struct {
	config *config.Config
	found  latest[[]problem.Case]
}

const checkSecretsEvery = 30 * time.Second

func (w *secretWatch) job() job.Job {
	return job.Job{First: checkSecretsEvery, Every: checkSecretsEvery, Run: job.Infallible(w.check)}
}

func (w *secretWatch) check(context.Context) {
	var found []problem.Case
	for lane := range sorted.Map(w.config.Lanes) {
		if err := w.config.CheckSecretFiles(lane); err != nil {
			p := accounts.SecretFile.New(
				"Correct the secret's file before the old secret expires or the relay restarts.",
				"A relay still uses the old secret of lane `%s`, since it can't use the new one: %v", lane, err)
			found = append(found, p.In(lane))
		}
	}
	w.found.set(found)
}
