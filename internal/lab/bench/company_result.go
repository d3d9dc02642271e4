package bench

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// Company is the result of MeasureCompany.
type Company struct {
	Sizes       []*CompanySize `json:"sizes"`
	RenewalOnly bool           `json:"renewal_only,omitempty"`
}

// CompanySize is the result for one number of customers.
type CompanySize struct {
	Customers int           `json:"customers"`
	Items     int           `json:"items"` // of the history
	Bytes     measure.Bytes `json:"bytes"`
	Phases    []*Phase      `json:"phases"`

	ComparedDespiteKills int `json:"lines_compared_despite_kills"` // of January
	Settled              int `json:"lines_settled"`                // of February: equal, or carried once
	Carried              int `json:"lines_carried"`
	Unconfirmed          int `json:"items_unconfirmed"` // although they are invoiced
	Drifts               int `json:"drifts"`

	StatusPages [2]int64   `json:"status_pages"`             // with a month of lines, and with a year
	PlainScan   float64    `json:"plain_scan_cpu_seconds"`   // of the accounts
	SoFar       [2]float64 `json:"usage_so_far_cpu_seconds"` // alone, and beside 100,000 uncounted rows of others
	PackedItem  float64    `json:"packed_item_bytes"`
	YearsDisk   float64    `json:"years_disk_bytes"`
}

// Phase is what a relay has done from one start, in which each timer that is due fires once.
type Phase struct {
	Name     string               `json:"name"`
	Seconds  float64              `json:"seconds"`
	Kills    int                  `json:"kills,omitempty"`
	Requests int                  `json:"requests"` // that read from Stripe
	RelayCPU float64              `json:"relay_cpu_seconds"`
	MaxRSS   int64                `json:"relay_max_rss_bytes"`
	Latency  measure.Distribution `json:"latency,omitzero"`
	Jobs     map[string]*JobCost  `json:"jobs"`
	Heaviest []Statement          `json:"heaviest"`

	began  time.Time     // by the company's clock
	used   time.Time     // up to when the application has made its requests
	stride time.Duration // in which it makes them
}

// JobCost is what a job has cost Postgres.
type JobCost struct {
	Pages int64   `json:"pages"`
	CPU   float64 `json:"cpu_seconds"`
	Items int64   `json:"items_fetched"`
}

// Statement is one of those that have read the most pages.
type Statement struct {
	Job     string  `json:"job"`
	Calls   int64   `json:"calls"`
	Pages   int64   `json:"pages"`
	Seconds float64 `json:"seconds"`
	Text    string  `json:"text"`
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
	var text strings.Builder
	text.WriteString(fmt.Sprintf("%s: %.0f s, %d pages, %.1f s of CPU in Postgres and %.1f in the relay, %d MiB, %d requests",
		p.Name, p.Seconds, p.total().Pages, p.total().CPU, p.RelayCPU, p.MaxRSS>>20, p.Requests))
	if p.Latency.Count > 0 {
		text.WriteString(fmt.Sprintf(", p50 %.1f ms", p.Latency.P50))
	}
	if p.Kills > 0 {
		text.WriteString(fmt.Sprintf(", %d kills", p.Kills))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
		if j := p.Jobs[name]; j.CPU > p.total().CPU/20 {
			text.WriteString(fmt.Sprintf("; %s %.2f s", name, j.CPU))
		}
	}
	return text.String()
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

func (p *Phase) job(name string) *JobCost {
	if p.Jobs[name] == nil {
		p.Jobs[name] = &JobCost{}
	}
	return p.Jobs[name]
}

// total adds up the jobs.
func (p *Phase) total() (sum JobCost) {
	for _, j := range p.Jobs {
		sum.Pages += j.Pages
		sum.CPU += j.CPU
	}
	return sum
}
