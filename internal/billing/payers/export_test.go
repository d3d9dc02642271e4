package payers

import "time"

// EndRest ends the pause after the latest copy.
func (m *Mirror) EndRest() { m.latest.Load().rested = time.Time{} }

// FailSince dates the first of the latest failures.
func (m *Mirror) FailSince(t time.Time) { m.latest.Load().failing = t }
