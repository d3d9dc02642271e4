package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// ComparisonCost is the backend's CPU time for comparing one meter of a followed table with its usage.
type ComparisonCost struct {
	Rows   int     `json:"rows"`
	Pass   float64 `json:"pass_ms"`
	PerRow float64 `json:"row_us"`
}

// measureComparisons grows the followed table to each size, with recent rows, and takes the median of three passes.
func (r *rig) measureComparisons(ctx context.Context, sizes ...int) (all []ComparisonCost, _ error) {
	conn, err := r.Connect(ctx, machine.SessionParameters())
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx) //nolint:errcheck // the cluster ends too

	// The usage of the other measurements would count in both sizes.
	if _, err := conn.Exec(ctx, `TRUNCATE public.followed, weir.usage_default`); err != nil {
		return nil, err
	}
	rows := 0
	for _, size := range sizes {
		const sql = `INSERT INTO public.followed SELECT generate_series($1::int, $2), 1, 'small', 100, 20, clock_timestamp()`
		if _, err := conn.Exec(ctx, sql, rows+1, size); err != nil {
			return nil, err
		}
		rows = size
		var micros []float64
		for range 3 {
			cost, err := process.BackendCPU(conn, func() error { return compare(ctx, conn) })
			if err := errors.Join(err, checkComparison(ctx, conn, size)); err != nil {
				return nil, err
			}
			micros = append(micros, float64(cost.Microseconds()))
		}
		all = append(all, ComparisonCost{Rows: size, Pass: median(micros) / 1000, PerRow: median(micros) / float64(size)})
	}
	return all, nil
}

// compare calls the functions that a relay calls for a pass.
func compare(ctx context.Context, conn *pgx.Conn) (err error) {
	var pass string
	const beginSQL = `SELECT weir.begin_comparison('followed', 'input_tokens', (SELECT began_at FROM weir.comparisons))::text`
	if err := conn.QueryRow(ctx, beginSQL).Scan(&pass); err != nil {
		return err
	}
	for more := true; more; {
		if err := conn.QueryRow(ctx, `SELECT weir.continue_comparison($1, 128)`, pass).Scan(&more); err != nil {
			return err
		}
	}
	_, err = conn.Exec(ctx, `SELECT weir.finish_comparison($1)`, pass)
	return err
}

// checkComparison returns an error unless all rows were compared, and agree.
func checkComparison(ctx context.Context, conn *pgx.Conn, rows int) error {
	var compared, differing int
	const resultSQL = `SELECT (result ->> 'rows')::int, (SELECT count(*) FROM weir.waiting_usage WHERE reason = 'missed') FROM weir.comparisons`
	err := conn.QueryRow(ctx, resultSQL).Scan(&compared, &differing)
	if err == nil && (compared != rows || differing > 0) {
		err = fmt.Errorf("the comparison has read %d rows of %d, and has set %d aside", compared, rows, differing)
	}
	return err
}

func comparisonRows(costs []ComparisonCost) [][]string {
	rows := [][]string{{"CPU to compare a meter", "ms", "µs a row"}}
	for _, c := range costs {
		rows = append(rows, []string{fmt.Sprintf("%d recent rows", c.Rows), fmt.Sprintf("%.0f", c.Pass), fmt.Sprintf("%.1f", c.PerRow)})
	}
	return rows
}
