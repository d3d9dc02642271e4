package bench

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Company is the result of MeasureCompany.
type Company struct {
	Sizes []*CompanySize `json:"sizes"`
}

// CompanySize is the result for one number of customers.
type CompanySize struct {
	Customers int      `json:"customers"`
	Items     int      `json:"items"` // of the history
	Bytes     Bytes    `json:"bytes"`
	Phases    []*Phase `json:"phases"`

	ComparedDespiteKills int `json:"lines_compared_despite_kills"` // of January
	Settled              int `json:"lines_settled"`                // of February: equal, or carried once
	Carried              int `json:"lines_carried"`
	Unconfirmed          int `json:"items_unconfirmed"` // although they are invoiced
	Drifts               int `json:"drifts"`

	StatusPages [2]int64   `json:"status_pages"`             // with a month of lines, and with a year
	PlainScan   float64    `json:"plain_scan_cpu_seconds"`   // of the accounts
	SoFar       [2]float64 `json:"usage_so_far_cpu_seconds"` // alone, and beside 100,000 uncounted rows of others
	YearsDisk   float64    `json:"years_disk_bytes"`
}

// Phase is what a relay has done from one start, in which each timer that is due fires once.
type Phase struct {
	Name     string              `json:"name"`
	Seconds  float64             `json:"seconds"`
	Kills    int                 `json:"kills,omitempty"`
	Requests int                 `json:"requests"` // that read from Stripe
	RelayCPU float64             `json:"relay_cpu_seconds"`
	MaxRSS   int64               `json:"relay_max_rss_bytes"`
	Latency  Distribution        `json:"latency,omitzero"`
	Jobs     map[string]*JobCost `json:"jobs"`
	Heaviest []Statement         `json:"heaviest"`

	began  time.Time     // by the company's clock
	used   time.Time     // up to when the application has made its requests
	stride time.Duration // in which it makes them
}

// The phases from which the figures come.
const (
	killedPhase  = "the first start, with kills"
	secondPhase  = "the second start"
	hourPhase    = "an ordinary hour"
	idlePhase    = "an idle minute"
	sweepPhase   = "an hour with the daily sweep"
	draftsPhase  = "the renewal: drafts"
	renewalPhase = "the renewal: invoices"
)

func (p *Phase) String() string {
	text := fmt.Sprintf("%s: %.0f s, %d pages, %.1f s of CPU in Postgres and %.1f in the relay, %d MiB, %d requests",
		p.Name, p.Seconds, p.total().Pages, p.total().CPU, p.RelayCPU, p.MaxRSS>>20, p.Requests)
	if p.Latency.Count > 0 {
		text += fmt.Sprintf(", p50 %.1f ms", p.Latency.P50)
	}
	if p.Kills > 0 {
		text += fmt.Sprintf(", %d kills", p.Kills)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
		if j := p.Jobs[name]; j.CPU > p.total().CPU/20 {
			text += fmt.Sprintf("; %s %.2f s", name, j.CPU)
		}
	}
	return text
}

// phase returns nil for one that was left out.
func (s *CompanySize) phase(name string) *Phase {
	for _, p := range s.Phases {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// fetched returns the items that a day's invoice rounds fetch, with its share of a renewal, over a day's new items.
func (s *CompanySize) fetched() float64 {
	items := func(phase string) float64 { return float64(s.phase(phase).job("invoices/stripe").Items) }
	days := historyEnd.Sub(founded).Hours() / 24
	return (23*items(hourPhase) + items(sweepPhase) + items(renewalPhase)/28) / (float64(s.Items) / days)
}

func (s *CompanySize) renewalMiB() float64 {
	return float64(max(s.phase(draftsPhase).MaxRSS, s.phase(renewalPhase).MaxRSS)) / (1 << 20)
}

// Err returns an error if a month hasn't ended as it should. A missed goal is none.
func (c *Company) Err() error {
	for _, s := range c.Sizes {
		switch lines := len(companyMeters) * s.Customers; {
		case s.ComparedDespiteKills != lines:
			return fmt.Errorf("after the kills, %d of %d lines were equal", s.ComparedDespiteKills, lines)
		case s.Settled != lines || s.Carried != s.Customers/40:
			return fmt.Errorf("after the renewal, %d of %d lines were settled, %d by a carry", s.Settled, lines, s.Carried)
		case s.Unconfirmed > 0 || s.Drifts > 0:
			return fmt.Errorf("%d invoiced items aren't confirmed, and %d hours have differed", s.Unconfirmed, s.Drifts)
		}
	}
	return nil
}

// Rows returns the lines of the report, with a column for each size.
func (c *Company) Rows() (rows [][]string) {
	add := func(name string, cell func(*CompanySize) string, more ...string) {
		row := []string{name}
		for _, s := range c.Sizes {
			row = append(row, cell(s))
		}
		rows = append(rows, append(row, more...))
	}
	first := c.Sizes[0]
	last := c.Sizes[len(c.Sizes)-1]
	add("customers; items", func(s *CompanySize) string { return fmt.Sprintf("%d; %d", s.Customers, s.Items) })
	for i, p := range last.Phases {
		add(p.Name, func(s *CompanySize) string {
			return fmt.Sprintf("%.0f s, %d requests", s.Phases[i].Seconds, s.Phases[i].Requests)
		})
		add("  the relay's process", func(s *CompanySize) string {
			return fmt.Sprintf("%d MiB, %.2f CPU s", s.Phases[i].MaxRSS>>20, s.Phases[i].RelayCPU)
		})
		for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
			add("  "+name, func(s *CompanySize) string {
				j := s.Phases[i].job(name)
				return fmt.Sprintf("%d pages, %.2f CPU s", j.Pages, j.CPU)
			})
		}
	}
	add("lines compared despite kills; kills", func(s *CompanySize) string {
		return fmt.Sprintf("%d; %d", s.ComparedDespiteKills, s.phase(killedPhase).Kills)
	})
	figure := func(name string, most float64, of func(*CompanySize) float64) {
		add(name, func(s *CompanySize) string { return fmt.Sprintf("%.2f", of(s)) }, goal("≤", most, of(last) <= most))
	}
	figure("items that invoice rounds fetch, over new ones", 3, (*CompanySize).fetched)
	figure("MiB at the renewal", 150, (*CompanySize).renewalMiB)
	if first != last {
		figure("  over the first size", 1.5, func(s *CompanySize) float64 { return s.renewalMiB() / first.renewalMiB() })
	}
	figure("an item's p50 at the renewal, over the ordinary hour", 2, func(s *CompanySize) float64 {
		return ratio(max(s.phase(draftsPhase).Latency.P50, s.phase(renewalPhase).Latency.P50), s.phase(hourPhase).Latency.P50)
	})
	figure("pages of status, a year of lines over a month", 1.5, func(s *CompanySize) float64 {
		return ratio(float64(s.StatusPages[1]), float64(s.StatusPages[0]))
	})
	if last.phase(idlePhase) != nil {
		figure("an idle minute, in plain scans of the accounts", 2, func(s *CompanySize) float64 {
			return ratio(s.phase(idlePhase).total().CPU, s.PlainScan)
		})
		figure("  of that, for reading the accounts", 2, func(s *CompanySize) float64 {
			return ratio(s.phase(idlePhase).job("payers").CPU, s.PlainScan)
		})
	}
	figure("usage_so_far beside 100,000 uncounted rows, over none", 3, func(s *CompanySize) float64 {
		return ratio(s.SoFar[1], s.SoFar[0])
	})
	figure("GB after a year of 1,000 busy customers, calculated", 100, func(s *CompanySize) float64 { return s.YearsDisk / 1e9 })
	return rows
}
