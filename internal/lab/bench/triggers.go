package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// TriggersOptions are those of MeasureTriggers.
type TriggersOptions struct {
	measure.Options
	Statements, Bulk, Rounds int
}

// Triggers is what following a table with two meters costs the application's backend.
type Triggers struct {
	Writes      []Write          `json:"writes"`
	Comparisons []ComparisonCost `json:"comparisons"`
	Met         bool             `json:"met"`
}

// Write has the median CPU time for a row of one kind of statement, in microseconds.
type Write struct {
	Name     string  `json:"name"`
	Bare     float64 `json:"bare_us"`
	Followed float64 `json:"followed_us"`
	Joined   float64 `json:"joined_us"` // the tenant is looked up in another table
	Ratio    float64 `json:"ratio"`     // of Followed to Bare
	Goal     float64 `json:"goal,omitempty"`
}

// followedTableSQL is the table of the tutorial.
const followedTableSQL = `
CREATE TABLE public.@ (
    id bigint PRIMARY KEY, account_id bigint NOT NULL REFERENCES public.accounts, model text,
    input_tokens integer NOT NULL, output_tokens integer NOT NULL, created_at timestamptz NOT NULL DEFAULT now());`

var (
	comparedTables = []string{"bare", "followed", "joined"}
	tableWrites    = []struct {
		name, one, bulk string
		goal            float64
	}{
		{name: "INSERT", goal: 2.75, one: `INSERT INTO public.@ VALUES ($1, 1, 'small', 100, 20)`,
			bulk: `INSERT INTO public.@ SELECT generate_series(1, $1), 1, 'small', 100, 20`},
		{name: "UPDATE of usage", goal: 3.5, one: `UPDATE public.@ SET output_tokens = 50 WHERE id = $1`},
		{name: "another UPDATE", goal: 1.75, one: `UPDATE public.@ SET model = 'large' WHERE id = $1`},
		{name: "DELETE", goal: 1.1, one: `DELETE FROM public.@ WHERE id = $1`},
	}
)

// MeasureTriggers runs the same statements on a bare table and on followed ones. Each statement commits.
func MeasureTriggers(ctx context.Context, o TriggersOptions) (_ *Triggers, err error) {
	if o.URL != "" {
		return nil, errors.New("this measurement creates tables, so it needs a private cluster: leave out --database-url")
	}
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	conn, err := r.Connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx) //nolint:errcheck // the cluster ends too
	if err := r.followTables(ctx, conn); err != nil {
		return nil, err
	}
	report := &Triggers{Met: true}
	for _, way := range []string{"unprepared", "prepared", "bulk"} {
		r.Step(way + " statements")
		costs := make([][3][]float64, len(tableWrites))
		for range o.Rounds {
			for i, w := range tableWrites {
				for j, table := range comparedTables {
					sql := w.one
					if way == "bulk" && w.bulk != "" {
						sql = w.bulk
					}
					cost, err := o.costOfRow(ctx, conn, way, strings.ReplaceAll(sql, "@", table))
					if err != nil {
						return nil, err
					}
					costs[i][j] = append(costs[i][j], cost)
				}
			}
		}
		for i, c := range costs {
			w := Write{Name: tableWrites[i].name + ", " + way, Bare: median(c[0]), Followed: median(c[1]),
				Joined: median(c[2])}
			w.Ratio = measure.Ratio(w.Followed, w.Bare)
			if way == "unprepared" {
				w.Goal = tableWrites[i].goal
				report.Met = report.Met && w.Ratio <= w.Goal
			}
			report.Writes = append(report.Writes, w)
		}
	}
	var recorded int
	err = conn.QueryRow(ctx, `SELECT coalesce(sum(value), 0) FROM weir.usage`).Scan(&recorded)
	if want := 2 * 150 * o.Rounds * (2*o.Statements + o.Bulk); err == nil && recorded != want {
		err = fmt.Errorf("the triggers have recorded %d tokens of %d", recorded, want)
	}
	if err != nil {
		return report, err
	}
	r.Step("comparisons")
	report.Comparisons, err = r.measureComparisons(ctx, o.Bulk, 10*o.Bulk)
	return report, err
}

func (r *rig) followTables(ctx context.Context, conn *pgx.Conn) error {
	var sql strings.Builder
	sql.WriteString(`CREATE TABLE public.accounts (id bigint PRIMARY KEY, team bigint); INSERT INTO public.accounts VALUES (1, 1);`)
	for _, table := range comparedTables {
		sql.WriteString(strings.ReplaceAll(followedTableSQL, "@", table))
	}
	// An application's session has the server's settings, not weir's.
	if _, err := conn.Exec(ctx, sql.String()+"RESET ALL", pgx.QueryExecModeSimpleProtocol); err != nil {
		return err
	}
	if err := r.WriteSettings(fmt.Sprintf("database: {url: %q}", r.URL) + followedSettings); err != nil {
		return err
	}
	_, err := r.Weir().Run(ctx, "migrate", "up")
	return err
}

const followedSettings = `
usage:
  meters: &both {input_tokens: {}, output_tokens: {}}
  tables:
    followed: {tenant: account_id, at: created_at, meters: *both}
    joined: {tenant: SELECT team FROM public.accounts WHERE id = joined.account_id, at: created_at, meters: *both}
`

// costOfRow returns the backend's CPU time in microseconds.
func (o TriggersOptions) costOfRow(ctx context.Context, conn *pgx.Conn, way, sql string) (float64, error) {
	first := 1
	rows := o.Statements
	if way == "bulk" {
		first = o.Bulk
		rows = o.Bulk
		sql = strings.Replace(sql, "id = ", "id <= ", 1)
	}
	took, err := process.BackendCPU(conn, func() (err error) {
		for id := first; id <= rows && err == nil; id++ {
			if way == "prepared" {
				_, err = conn.Exec(ctx, sql, pgx.QueryExecModeCacheStatement, id)
			} else {
				err = conn.PgConn().Exec(ctx, strings.Replace(sql, "$1", strconv.Itoa(id), 1)).Close()
			}
		}
		return err
	})
	return float64(took.Microseconds()) / float64(rows), err
}

// Rows returns the report as a table.
func (t *Triggers) Rows() [][]string {
	rows := [][]string{{"CPU for a row, µs", "bare", "followed", "ratio", "with a lookup", "ratio"}}
	for _, w := range t.Writes {
		figures := fmt.Sprintf("%.1f %.1f %.2f %.1f %.2f", w.Bare, w.Followed, w.Ratio, w.Joined, measure.Ratio(w.Joined, w.Bare))
		row := append([]string{w.Name}, strings.Fields(figures)...)
		if w.Goal > 0 {
			row = append(row, measure.GoalWords("≤", w.Goal, w.Ratio <= w.Goal))
		}
		rows = append(rows, row)
	}
	return append(rows, comparisonRows(t.Comparisons)...)
}
