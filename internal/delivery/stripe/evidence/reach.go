package evidence

// HasAccount reports whether these are the records of the account that an item names. Most items name none.
func (r *Records) HasAccount(named string) bool { return r.account.IsNamed(named) }
