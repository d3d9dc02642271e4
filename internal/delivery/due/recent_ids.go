package due

import "sync"

// recentIDs is a set that forgets its oldest ids. It is safe for concurrent use.
type recentIDs struct {
	mu    sync.Mutex
	newer idBitmap
	older idBitmap
}

// idBitmap has a word for each 64 consecutive ids.
type idBitmap map[int64]uint64

// recentWords is the size of an idBitmap: enough for 260,000 consecutive ids.
const recentWords = 4096

func placeInBitmap(id int64) (word int64, bit uint64) { return id >> 6, 1 << (id & 63) }

// add adds an id, and reports whether it was missing.
func (r *recentIDs) add(id int64) bool {
	word, bit := placeInBitmap(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	if (r.newer[word]|r.older[word])&bit != 0 {
		return false
	}
	if r.newer == nil || len(r.newer) >= recentWords {
		r.older = r.newer
		r.newer = idBitmap{}
	}
	r.newer[word] |= bit
	return true
}

// remove removes an id.
func (r *recentIDs) remove(id int64) {
	word, bit := placeInBitmap(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, bitmap := range []idBitmap{r.newer, r.older} {
		if bitmap[word]&bit != 0 {
			bitmap[word] &^= bit
		}
	}
}

// reset removes all ids.
func (r *recentIDs) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.newer = nil
	r.older = nil
}
