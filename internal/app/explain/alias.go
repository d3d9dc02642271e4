package explain

import "slices"

// Metronome bills a customer's id and ingest aliases on one line, which is stored under the id.

// aliases has the names of each lane's customers that have several. The report uses the first.
type aliases map[[2]string][]string // by lane and any of the names

// aliasedLanes returns the lanes whose customers may have several names.
func (c *Config) aliasedLanes() []string {
	lanes := []string{}
	for name, l := range c.Lanes {
		if l.Aliases {
			lanes = append(lanes, name)
		}
	}
	return lanes
}

// joinAliases adds the other names of the lines' customers to the report, and gives each line the name that was asked for.
func (r *reader) joinAliases() {
	asked := slices.Clone(r.Customers)
	r.aliases = aliases{}
	for _, l := range r.lines {
		if len(l.Aliases) > 0 && r.aliases[[2]string{l.account.lane, l.Customer}] == nil { // the latest line decides
			names := append(slices.Clone(l.Aliases), l.Customer)
			i := max(0, slices.IndexFunc(l.Aliases, func(name string) bool { return slices.Contains(asked, name) }))
			names[0], names[i] = names[i], names[0]
			for _, name := range names {
				if key := [2]string{l.account.lane, name}; r.aliases[key] == nil {
					r.aliases[key] = names
				}
			}
			r.Customers = append(r.Customers, names...)
		}
		l.account.customer = r.aliases.of(l.account)[0]
	}
}

// of returns all names of an account's customer.
func (all aliases) of(a account) []string {
	if names := all[[2]string{a.lane, a.customer}]; names != nil {
		return names
	}
	return []string{a.customer}
}
