package config

import (
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// Inbox says which records of weir.inbox the relay removes.
type Inbox struct {
	// The consumers, by their names in weir.inbox. The records of others stay.
	Consumers map[string]Consumer `yaml:"consumers"`
}

// Consumer says how long the records of one consumer stay.
type Consumer struct {
	// How long weir.inbox remembers that the consumer has handled a message. Relays remove older records by themselves.
	// If the message arrives again after that, the consumer handles it a second time.
	Keep time.Duration `yaml:"keep"`
}

// SetDefaults implements exporter.Defaulted.
func (c *Consumer) SetDefaults() { c.Keep = 40 * 24 * time.Hour }

// Repeats returns for how long a consumer may get a message again, as far as weir knows: its records must stay longer.
func (c *Config) Repeats(consumer string) (longest time.Duration) {
	if strings.HasPrefix(consumer, "stripe:") { // weir's own, for Stripe's error reports: 30 days, and a margin
		longest = 35 * 24 * time.Hour
	}
	for _, lane := range c.Lanes {
		longest = max(longest, lane.Horizon+c.Policy.Lease)
	}
	return longest
}

func (c *Config) validateInbox(wrong *setting.Problems) {
	for name := range sorted.Map(c.Inbox.Consumers) {
		keep := c.Inbox.Consumers[name].Keep
		wrong.Check(keep > c.Repeats(name), setting.Path("inbox.consumers."+name+".keep"),
			"%v is too short. A message can be delivered again for up to %v, and the consumer would then handle it twice: "+
				"use a longer time than that", keep, c.Repeats(name))
	}
}
