package bench

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// fetched returns the items that a day's invoice rounds fetch, with its share of a renewal, over a day's new items.
func (s *CompanySize) fetched() float64 {
	items := func(phase string) float64 { return float64(s.phase(phase).job("invoices/stripe").Items) }
	days := historyEnd.Sub(founded).Hours() / 24
	return (23*items(hourPhase) + items(sweepPhase) + items(renewalPhase)/28) / (float64(s.Items) / days)
}

func (s *CompanySize) renewalMiB() float64 {
	return float64(max(s.phase(draftsPhase).MaxRSS, s.phase(renewalPhase).MaxRSS)) / (1 << 20)
}

// renewalCPU returns the seconds that Postgres and the relay have used for the drafts and the invoices.
func (s *CompanySize) renewalCPU() (seconds float64) {
	for _, p := range []*Phase{s.phase(draftsPhase), s.phase(renewalPhase)} {
		seconds += p.total().CPU + p.RelayCPU
	}
	return seconds
}

// Err returns an error if a month hasn't ended as it should. A missed goal is none.
func (c *Company) Err() error {
	for _, s := range c.Sizes {
		late := s.Customers / 40
		if c.RenewalOnly {
			late = 0
		}
		switch lines := len(companyMeters) * s.Customers; {
		case s.ComparedDespiteKills != lines && !c.RenewalOnly:
			return fmt.Errorf("after the kills, %d of %d lines were equal", s.ComparedDespiteKills, lines)
		case s.Settled != lines || s.Carried != late:
			return fmt.Errorf("after the renewal, %d of %d lines were settled, %d by a carry", s.Settled, lines, s.Carried)
		case s.Unconfirmed > 0 || s.Drifts > 0:
			return fmt.Errorf("%d invoiced items aren't confirmed, and %d hours have differed", s.Unconfirmed, s.Drifts)
		}
	}
	return nil
}

// Rows returns the lines of the report, with a column for each size.
func (c *Company) Rows() [][]string {
	first := c.Sizes[0]
	last := c.Sizes[len(c.Sizes)-1]
	t := sideBySide[*CompanySize]{cases: c.Sizes, judged: last}
	t.add("customers; items", func(s *CompanySize) string { return fmt.Sprintf("%d; %d", s.Customers, s.Items) })
	for i, p := range last.Phases {
		t.add(p.Name, func(s *CompanySize) string {
			return fmt.Sprintf("%.0f s, %d requests", s.Phases[i].Seconds, s.Phases[i].Requests)
		})
		t.add("  the relay's process", func(s *CompanySize) string {
			return fmt.Sprintf("%d MiB, %.2f CPU s", s.Phases[i].MaxRSS>>20, s.Phases[i].RelayCPU)
		})
		for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
			t.add("  "+name, func(s *CompanySize) string {
				j := s.Phases[i].job(name)
				return fmt.Sprintf("%d pages, %.2f CPU s", j.Pages, j.CPU)
			})
		}
	}
	t.figure("CPU seconds of the renewal", "%.1f", (*CompanySize).renewalCPU)
	if c.RenewalOnly {
		t.figure("MiB at the renewal", "%.0f", (*CompanySize).renewalMiB)
		return t.rows
	}
	t.add("lines compared despite kills; kills", func(s *CompanySize) string {
		return fmt.Sprintf("%d; %d", s.ComparedDespiteKills, s.phase(killedPhase).Kills)
	})
	figure := func(name string, most float64, of func(*CompanySize) float64) { t.atMost(most, name, "%.2f", of) }
	figure("items that invoice rounds fetch, over new ones", 3, (*CompanySize).fetched)
	figure("MiB at the renewal", 150, (*CompanySize).renewalMiB)
	if first != last {
		figure("  over the first size", 1.5, func(s *CompanySize) float64 { return s.renewalMiB() / first.renewalMiB() })
	}
	figure("an item's p50 at the renewal, over the ordinary hour", 2, func(s *CompanySize) float64 {
		return measure.Ratio(max(s.phase(draftsPhase).Latency.P50, s.phase(renewalPhase).Latency.P50), s.phase(hourPhase).Latency.P50)
	})
	figure("pages of status, a year of lines over a month", 1.5, func(s *CompanySize) float64 {
		return measure.Ratio(float64(s.StatusPages[1]), float64(s.StatusPages[0]))
	})
	if last.phase(idlePhase) != nil {
		figure("an idle minute, in plain scans of the accounts", 2, func(s *CompanySize) float64 {
			return measure.Ratio(s.phase(idlePhase).total().CPU, s.PlainScan)
		})
		figure("  of that, for reading the accounts", 2, func(s *CompanySize) float64 {
			return measure.Ratio(s.phase(idlePhase).job("payers").CPU, s.PlainScan)
		})
	}
	figure("usage_so_far beside 100,000 uncounted rows, over none", 3, func(s *CompanySize) float64 {
		return measure.Ratio(s.SoFar[1], s.SoFar[0])
	})
	figure("GB for a year of 1,000 busy customers, by calculation", 100, func(s *CompanySize) float64 { return s.YearsDisk / 1e9 })
	return t.rows
}
