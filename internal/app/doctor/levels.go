package doctor

const mendSharedLevels = "move the tenants into one database with weir usage move. Within one database, weir adds their levels up"

// sharedLevels returns the first five customers whose tenants in two databases replace each other's level at the provider.
func sharedLevels(all []*Doctor) (found []Finding) {
	type sender struct{ tenant, label string }
	first := map[[3]string]sender{}
	for _, d := range all {
		for _, l := range d.levels {
			line, this := [3]string{l.Lane, l.Customer, l.Meter}, sender{l.TenantKey, d.Config.Label()}
			if other, known := first[line]; !known {
				first[line] = this
			} else if other.tenant != this.tenant && other.label != this.label && len(found) < 5 {
				found = append(found, finding("usage", Fail, mendSharedLevels,
					"the tenants %q in %s and %q in %s both send a level of %s to customer %q, "+
						"who is billed only for the level that arrives last, not for both",
					other.tenant, other.label, this.tenant, this.label, l.Meter, l.Customer))
			}
		}
	}
	return found
}
