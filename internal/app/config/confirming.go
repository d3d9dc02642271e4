package config

// ConfirmsDaily reports whether relays ask about each of a lane's series once a day, however many requests that takes.
// They do if items are to be merged before their invoice can confirm them, unless a setting names the pace.
func (c *Config) ConfirmsDaily(lane string) bool {
	mergesEarly := c.Usage.MergeAfter > 0 && c.Usage.MergeAfter < LeastKeep
	return mergesEarly && c.Confirms(lane) && c.Origin("reconcile.requests_per_hour").Kind == ""
}
