package torture

import (
	"context"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/judge"
)

// checkPromises asks the judge, until no record waits unseen or patience is over.
func (w *world) checkPromises(ctx context.Context, patience time.Duration) {
	for deadline := time.Now().Add(patience); ; {
		last := !time.Now().Before(deadline)
		v, err := w.verdict(ctx)
		if err != nil {
			w.fail("harness: judge: %w", err)
			return
		}
		if len(v.Open) > 0 && !last && wait.For(ctx, 200*time.Millisecond) == nil {
			continue
		}
		w.journal.note("judged: %s", v.Sum)
		for _, complaint := range append(v.Broken, v.Open...) {
			w.fail("judge: %s", complaint)
		}
		if len(v.Open) > 0 {
			w.checkSilence(ctx)
		}
		return
	}
}

func (w *world) verdict(ctx context.Context) (judge.Verdict, error) {
	rows, _ := w.db().Query(ctx, `SELECT subject_ref FROM weir.outbox`)
	outbox, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return judge.Verdict{}, err
	}
	return w.truth.journal.Judge(judge.Witnesses{
		Outbox:  outbox,
		Failing: w.plan.failing(),
		Weir:    func(args ...string) ([]byte, error) { return w.command(ctx, []string{promptExit}, args...) },
		Ledger: func() map[string]int {
			bills := map[string]int{}
			for e := range w.provider.Entries() {
				if e.Billed > 0 && e.Customer != largeCustomer {
					bills[w.plan.mark(e.Identifier, e.Value)] += e.Billed
				}
			}
			return bills
		},
	})
}

// checkSilence finds the relays that report themselves healthy although records make no progress.
func (w *world) checkSilence(ctx context.Context) {
	status, _ := w.command(ctx, nil, "status") // the journal has its error
	w.journal.note("%s", status)
	for _, r := range w.relays {
		response, err := (&http.Client{Timeout: time.Second}).Get("http://" + r.listen + "/healthz")
		if err != nil {
			continue
		}
		if response.Body.Close(); response.StatusCode == http.StatusOK {
			w.fail("/healthz of relay %d says 200 while records wait unseen", r.index)
		}
	}
}
