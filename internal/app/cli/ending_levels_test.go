package cli

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const meterRowsSQL = `SELECT string_agg(aggregate || dimensions::text, ' ' ORDER BY valid_from) FROM weir.meters WHERE meter = $1`

func TestSlipInTheSettingsEndsNoLevels(t *testing.T) {
	s := newStoring(t)
	for _, slip := range []string{
		"aggregate: time_weighted, dimensions: [region]",
		"aggregate: sum",
		"aggregate: sum, end_levels_of: time_weighted/region",
	} {
		s.meters("storage: {event: tokens, "+slip+"}", usersMeter)
		s.keepsItsMeters(`"aggregate: time_weighted" and "dimensions: []"`, `"end_levels_of: time_weighted"`)
	}
	s.has("time_weighted{}", meterRowsSQL, "storage")

	s.meters(storageMeter, usersMeter)
	s.use(s.fullHour(8), "c", "storage", 0)
	s.work()
	s.invoiced("c[{700}]")
}

func TestLevelsEndOnPurpose(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	disk := func(more string) { s.meters("disk: {aggregate: last, repeat: true, " + more + "}") }
	disk("dimensions: [zone]")
	s.run("run", "--once").wants(exitOK)
	disk("dimensions: [region]") // there is no level yet
	s.run("run", "--once").wants(exitOK)
	s.db.Exec(t, `DELETE FROM weir.meters WHERE dimensions = '{zone}'; UPDATE weir.meters SET valid_from = '-infinity'`)
	s.use(time.Hour, "c", "disk", 10)
	s.work()

	disk("")
	s.keepsItsMeters(`"dimensions: [region]"`, `"end_levels_of: last/region"`)
	disk("end_levels_of: last/region")
	s.run("run", "--once").wants(exitOK)
	s.has("last{region} last{}", meterRowsSQL, "disk")
	disk("") // the line has done its work
	s.run("run", "--once").wants(exitOK)

	s.db.Exec(t, `UPDATE weir.meters SET valid_from = valid_from + interval '1 hour'`) // even if an hour has just ended
	disk("dimensions: [region]")                                                       // a rollback in time
	s.run("run", "--once").wants(exitOK)
	s.has("last{region} last{region}", meterRowsSQL, "disk")
}
