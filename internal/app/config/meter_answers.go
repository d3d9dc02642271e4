package config

import (
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// MeterAnswers returns what usage.meters says about usage that could be billed twice. It has no Misdirected meters: only
// MeterQuestions can tell those.
func (c *Config) MeterAnswers() store.Answers {
	a := store.Answers{SameKey: map[string]string{}}
	for name, m := range c.Usage.Meters {
		switch {
		case m.SameKey != "":
			a.SameKey[name] = m.SameKey
		case m.ExpireAfter > 0: // a level that is left behind ends by itself
			a.SameKey[name] = store.KeyAdds
		}
		// An hour's sum shows no peak that was reported in another hour, and only a forgetful provider is asked about old usage.
		unchecked := isPeak(m.Aggregate) || m.Aggregate != "last" && !c.Promises(m.Lane).Forgetful()
		if unchecked && c.Bills(m.Lane) && !c.writes(name, "shadow") {
			a.Unvouched = append(a.Unvouched, name)
		}
	}
	return a
}
