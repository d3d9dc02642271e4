package invoices

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	metronomes "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// meter is a meter of weir and of the provider. Both name it after its aggregate.
type meter struct {
	name          string
	carry         bool
	repeat        bool
	before, after settings
	changed       time.Time // the first run with the settings after; zero if there is none
	cutovers      []cutover // in order; nil unless it starts in shadow mode
}

const (
	sum      = "sum"
	count    = "count"
	last     = "last"
	maximum  = "max"
	unique   = "unique"
	weighted = "time_weighted"
)

// adds reports whether the meter's usage of different times adds up.
func (m *meter) adds() bool { return m.name == sum || m.name == count || m.name == weighted }

// settings are those of a meter that a deploy may change.
type settings struct {
	window, every, grace time.Duration
	byRegion             bool
}

func (m *meter) String() string {
	return fmt.Sprintf("repeat %t, %v, then %v", m.repeat, m.before, m.after)
}

func (s settings) String() string {
	return fmt.Sprintf("window %v, every %v, grace %v, by region %t", s.window, s.every, s.grace, s.byRegion)
}

func drawSettings(d dice) settings {
	return settings{
		window: pick(d, time.Hour, time.Hour, 15*time.Minute, time.Minute), every: pick(d, 24*time.Hour, 24*time.Hour, 10*time.Minute),
		grace: pick(d, 2*time.Minute, 2*time.Minute, time.Hour, 100*time.Hour), byRegion: !d.oneIn(3),
	}
}

func (p *plan) drawMeters(d dice) {
	for _, name := range []string{sum, count, last, maximum, unique} {
		m := &meter{name: name, repeat: name == last && d.oneIn(2), carry: (name == sum || name == count) && d.oneIn(3), before: drawSettings(d), after: drawSettings(d)}
		m.carry = m.carry || name == sum && p.provider == Metronome // so that regenerated invoices meet carries
		if d.oneIn(3) {
			m.changed, _ = p.healthyRun(d, func(at time.Time) bool { // the run stays within its hour, and no killed relay seems alive
				return at.Truncate(time.Hour).Equal(at.Add(spread).Truncate(time.Hour)) && p.healthyAround(at)
			})
		}
		p.meters = append(p.meters, m)
	}
}

// drawShortWaits gives most sums and counts an every of a minute or less. A deploy may begin or end their early items.
func (p *plan) drawShortWaits(d dice) {
	for _, m := range p.meters {
		if m.name != sum && m.name != count {
			continue
		}
		for _, s := range []*settings{&m.before, &m.after} {
			s.every = pick(d, time.Second, time.Second, 10*time.Second, 59*time.Second, time.Minute, s.every, s.every)
		}
	}
}

// healthyAround reports whether no run fails in the ten minutes before a time.
func (p *plan) healthyAround(at time.Time) bool {
	for _, r := range p.runs {
		if r.fault != healthy && r.at.Before(at) && at.Sub(r.at) < 10*time.Minute {
			return false
		}
	}
	return true
}

// byRegion reports whether usage of a time has a series for each region. New dimensions hold from the next full hour.
func (m *meter) byRegion(at time.Time) bool {
	if m.changed.IsZero() || at.Before(m.changed.Truncate(time.Hour).Add(time.Hour)) {
		return m.before.byRegion
	}
	return m.after.byRegion
}

// config returns weir's configuration file for a run.
func (p *plan) config(at time.Time, database, url, hooks string) string {
	lane, allowance := p.laneSettings(url)
	var pace string
	if !at.Before(p.confirmsAt) && at.Before(p.confirmsAt.Add(spread)) {
		pace = fmt.Sprint(", requests_per_hour: ", stage.DayInOneRound(p.learnEvery))
	}
	var text strings.Builder
	fmt.Fprintf(&text, `home: production
database: {url: %q, pool_size: 3}
replication: {enabled: false}
http: {listen: "off"}
reconcile: {interval: %v, grace: %v, read_allowance: %d%s}
lanes:
  %s: %s
`, database, p.learnEvery, p.sumsGrace, allowance, pace, p.lane(), lane)
	if p.limits != nil { // its horizon outlasts the time between two runs
		fmt.Fprintf(&text, "  hooks: {type: webhook, horizon: 2400h, webhook: {url: %q, networks: [127.0.0.1/32], secret: %s}}\n", hooks, secret)
	}
	text.WriteString("usage:\n  meters:\n")
	for _, m := range p.meters {
		s, dimensions := m.before, ""
		if !m.changed.IsZero() && !at.Before(m.changed) {
			s = m.after
		}
		if s.byRegion {
			dimensions = "region"
		}
		var confirmed string
		if m.name == last && s.byRegion != m.before.byRegion {
			confirmed = ", end_levels_of: last"
			if m.before.byRegion {
				confirmed += "/region"
			}
		}
		fmt.Fprintf(&text, "    %s: {aggregate: %[1]s, lane: %s, customers: table, window: %v, every: %v, grace: %v, dimensions: [%s], repeat: %t, carry_forward: %t, shadow: %t%s}\n",
			m.name, p.lane(), s.window, s.every, s.grace, dimensions, m.repeat, m.carry, m.cutovers != nil, confirmed)
	}
	return text.String()
}

// lane returns the name of weir's lane.
func (p *plan) lane() string { return string(p.provider) }

// laneSettings returns the settings of the lane, and the allowance of requests. With Metronome's, every round asks about every customer.
func (p *plan) laneSettings(url string) (settings string, allowance int) {
	if p.provider == Metronome {
		return fmt.Sprintf("{type: metronome, metronome: {token: %s, url: %q, mode: live, concurrency: 4}}", metronomes.Token, url), 10_000_000
	}
	stream := "auto"
	if p.stream {
		stream = "true"
	}
	return fmt.Sprintf("{stripe: {key: %s, url: %q, stream: %s, concurrency: 4, rate: 100000}}", stage.Key, url, stream), 0
}

// cutover hands a meter to weir, or back to the old job.
type cutover struct {
	at      time.Time
	tenants []string // nil: all
	back    bool
}

// secret signs the messages. The receiver doesn't check it.
const secret = "whsec_c2ltdWxhdGlvbi1zaW11bGF0aW9uLXNpbXVsYXRpb24="
