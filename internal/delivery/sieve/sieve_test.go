package sieve

import (
	"errors"
	"slices"
	"testing"
	"time"
)

var errRefused = errors.New("refused")

func sieveOfIDs() *Sieve[int64] {
	return New(func(id int64) int64 { return id })
}

// consecutive returns so many ids, from first on.
func consecutive(first, count int) []int64 {
	ids := make([]int64, count)
	for i := range ids {
		ids[i] = int64(first + i)
	}
	return ids
}

// A backlog whose rows are all refused enters a sieve faster than it is halved. The cause is known early all the same.
func TestCauseIsFoundWhileRowsKeepComing(t *testing.T) {
	const claims = 40
	for _, size := range []int{32, 1000} {
		s := sieveOfIDs()
		now := time.Now()
		for claim := range claims {
			s.Add(consecutive(claim*size, size), now)
			part := s.Next(size, now)
			s.Tried(part, part.Rows, errRefused, now, now)
		}
		if len(s.Refusals(1)) == 0 {
			t.Errorf("no row was tried alone during %d claims of %d rows", claims, size)
		}
	}
}

// Each try with a row that hangs takes its whole time-out, so the other rows mustn't wait for the end of the search.
func TestOtherRowsLeaveWhileOneIsSought(t *testing.T) {
	const size = 1024
	for _, refused := range consecutive(0, size) {
		s := sieveOfIDs()
		now := time.Now()
		s.Add(consecutive(0, size), now)
		for failures := 0; failures < 4; {
			part := s.Next(size, now)
			var left []int64
			if slices.Contains(part.Rows, refused) {
				left = part.Rows
				failures++
			}
			s.Tried(part, left, errRefused, now, now)
		}
		if waiting, _ := s.Size(); waiting > size/4 {
			t.Fatalf("row %d is refused, and %d of %d rows still wait after four failures", refused, waiting, size)
		}
	}
}
