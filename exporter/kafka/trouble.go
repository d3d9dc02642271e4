package kafka

import "time"

// trouble is the error with which a partition's leader has last answered, such as too few replicas in sync. Until the
// partition has taken a batch again, one call at a time tries it, with a single record.
type trouble struct {
	leader *broker // another leader begins without it
	err    error
	until  time.Time // no call tries the partition before
}

// troubleLocked returns the trouble of a partition under its present leader.
func (c *cluster) troubleLocked(p partition) (trouble, bool) {
	t, ok := c.troubles[p]
	return t, ok && t.leader == c.layout.leader(p)
}

// dueForTrial reports whether a partition has trouble, and the next call may try it.
func (c *cluster) dueForTrial(p partition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, troubled := c.troubleLocked(p)
	return troubled && !time.Now().Before(t.until)
}

// takeTurn returns the trouble of a partition, unless the caller may try it. Then the caller must call learn.
func (c *cluster) takeTurn(p partition, trial bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, troubled := c.troubleLocked(p)
	if !troubled {
		return nil
	}
	if !trial || time.Now().Before(t.until) { // the turn may have come since the batch was filled
		return t.err
	}
	t.until = time.Now().Add(c.settings.Timeout)
	c.troubles[p] = t
	return nil
}

// learn records how a try has ended. answered reports whether err is the leader's answer for the partition.
func (c *cluster) learn(p partition, leader *broker, err error, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := time.Now().Add(patience)
	t, troubled := c.troubles[p]
	switch {
	case answered && err != nil && ruleFor(err).ofPartition:
		c.troubles[p] = trouble{leader: leader, err: err, until: next}
	case answered:
		delete(c.troubles, p)
	case troubled:
		t.until = next
		c.troubles[p] = t
	}
}

// works reports whether any partition of the lane takes records, as far as weir knows. Those that without leads don't
// count; it may be nil.
func (c *cluster) works(without *broker) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reading == nil || c.reading.err != nil {
		return false
	}
	for name, t := range c.layout.topics {
		for i, leader := range t.leaders {
			b := leader.broker
			if b == nil || b == without || b.away() != nil || b.silent() {
				continue
			}
			if _, troubled := c.troubleLocked(partition{topic: name, index: int32(i)}); !troubled {
				return true
			}
		}
	}
	return false
}
