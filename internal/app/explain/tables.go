package explain

import (
	"context"
	"time"
)

// Table says how an application's table last compared with the usage that it feeds to a meter. That is of all tenants.
type Table struct {
	Database   string     `json:"database,omitempty"`
	Table      string     `json:"table"`
	Meter      string     `json:"meter"`
	ComparedAt *time.Time `json:"compared_at"` // null if it isn't compared
	Differs    bool       `json:"differs"`
	Verdict    string     `json:"verdict"`
	Omitted    string     `json:"not_compared"`
	Summary    string     `json:"summary"`
}

// readTables sets Report.Tables, from the databases that have the tenants. If that fails, the report says so.
func (r *reader) readTables(ctx context.Context) error {
	err := r.sources.each(ctx, func(ctx context.Context, d *source) (err error) {
		hasUsage := len(r.sources.all) == 1 || len(d.windows) > 0
		if d.ReadComparisons != nil && hasUsage {
			d.comparisons, err = d.ReadComparisons(ctx)
			d.goOnWithout("weir couldn't read whether the application's tables agree with this usage", err)
		}
		return nil
	})
	for _, d := range r.sources.read() {
		for _, c := range d.comparisons {
			if r.q.Meter != "" && r.q.Meter != c.Meter && r.q.Meter != r.config.Events[c.Meter] {
				continue
			}
			table := Table{
				Database: d.Label, Table: c.Table, Meter: c.Meter,
				Differs: c.Differs(), Verdict: c.Verdict(), Omitted: c.Omitted(), Summary: c.Summary(),
			}
			if c.Compared() {
				table.ComparedAt = new(c.ComparedAt.UTC())
			}
			r.Tables = append(r.Tables, table)
		}
	}
	return err
}
