package pass

// SetSpan is for the tests that need a count.Counter, and so stand outside of this package.
func (c *Cutter) SetSpan(span uint64) { c.span = span }
