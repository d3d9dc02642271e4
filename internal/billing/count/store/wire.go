package store

import "time"

// Wire estimates how long some round trips to the database have spent on the network. The zero value has seen none.
//
// No round trip is faster than the network, and some, such as BEGIN, ask next to nothing of the server. So the shortest
// one stands for the network's part of each, as in TCP's minimum RTT (RFC 9002, section 5.2). Whatever a round trip takes
// beyond that counts as the server's work: also the wait for a lock, or for a commit.
type Wire struct {
	trips    int
	shortest time.Duration
}

// Add notes a round trip.
func (w *Wire) Add(took time.Duration) {
	if w.trips == 0 || took < w.shortest {
		w.shortest = took
	}
	w.trips++
}

// AddSince notes a round trip that ends now.
func (w *Wire) AddSince(began time.Time) { w.Add(time.Since(began)) }

// RoundTrip returns the network's part of one round trip.
func (w *Wire) RoundTrip() time.Duration { return w.shortest }

// Total returns the network's part of all.
func (w *Wire) Total() time.Duration { return time.Duration(w.trips) * w.shortest }
