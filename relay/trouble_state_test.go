package relay

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// Whoever reads a report goes by the error's code. A claim that waits for a sweep has the sweep's.
func TestTroubleHasItsSQLState(t *testing.T) {
	var all troubles
	log := slog.New(slog.DiscardHandler)
	all.failed(log, "eu", StepClaim, "claim", &pgconn.PgError{Code: "42501"})
	all.failed(log, "eu", StepSweep, "sweep", fmt.Errorf("sweep: %w", &pgconn.PgError{Code: "55P03"}))
	for _, step := range []Step{StepClaim, StepSweep} {
		if trouble, _ := all.of("eu", step); trouble.SQLState != "55P03" {
			t.Errorf("%s: got %+v", step, trouble)
		}
	}
}
