package subscription

import (
	"regexp"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
)

// Config says how a relay follows a subscription.
type Config struct {
	// How often the relay looks for new rows in the table, at most 1m. An insert into an outbox table, or into another
	// table in weir's publication, wakes the relay at once.
	Interval time.Duration `yaml:"interval"`
}

// SetDefaults sets the defaults of a subscription in a file.
func (c *Config) SetDefaults() { c.Interval = time.Second }

// heartbeat is how often a relay cuts although there are no new rows. That shows that somebody follows the subscription.
const heartbeat = time.Minute

// word matches the names of subscriptions. weir.subscriptions checks the same.
var word = regexp.MustCompile(`^[a-z][a-z0-9_]{0,49}$`)

// Validate checks the section subscriptions.
func Validate(all map[string]Config) setting.Problems {
	var wrong setting.Problems
	for name, one := range sorted.Map(all) {
		wrong.Check(word.MatchString(name), "subscriptions", "%s isn't a valid name for a subscription: use up to 50 small "+
			"letters, digits and _", name)
		wrong.Check(one.Interval <= heartbeat, setting.Path("subscriptions."+name+".interval"), "%s: must be at most 1m",
			units.Duration(one.Interval))
	}
	return wrong
}
