package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

var (
	errLost       = errors.New("lost")
	errOutOfOrder = errors.New("out of order")
)

// arrivals records when each item first reaches the destination. It is also the webhook's handler.
type arrivals struct {
	ordered bool
	slow    atomic.Bool // the webhook takes slowResponse to answer

	mu      sync.Mutex
	first   map[int]time.Time
	latest  [tenants]int // each tenant's highest number
	last    time.Time    // of the newest first arrival
	repeats int
	fault   error
}

const slowResponse = 20 * time.Millisecond

func newArrivals(ordered bool) *arrivals {
	return &arrivals{ordered: ordered, first: map[int]time.Time{}}
}

func (a *arrivals) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if len(body) > 0 {
		a.add(body, time.Now())
	}
	if a.slow.Load() {
		time.Sleep(slowResponse)
	}
}

// itemNumber is cheaper than decoding JSON, on cores that the relay needs too.
var itemNumber = regexp.MustCompile(`"number": ?(\d{1,9})`)

func (a *arrivals) add(body []byte, at time.Time) {
	match := itemNumber.FindSubmatch(body)
	a.mu.Lock()
	defer a.mu.Unlock()
	if match == nil {
		a.fault = fmt.Errorf("a message is no item: %q", body)
		return
	}
	number, _ := strconv.Atoi(string(match[1]))
	if _, repeated := a.first[number]; repeated {
		a.repeats++
		return
	}
	a.first[number] = at
	a.last = at
	tenant := number % tenants
	if a.ordered && number < a.latest[tenant] {
		a.fault = fmt.Errorf("item %d is %w: it arrived after %d", number, errOutOfOrder, a.latest[tenant])
	}
	a.latest[tenant] = max(a.latest[tenant], number)
}

// tally sums up the arrivals so far.
type tally struct {
	items   int
	repeats int
	last    time.Time
	fault   error
}

func (a *arrivals) tally() tally {
	a.mu.Lock()
	defer a.mu.Unlock()
	return tally{items: len(a.first), repeats: a.repeats, last: a.last, fault: a.fault}
}

// of returns when an item first arrived.
func (a *arrivals) of(number int) (time.Time, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, arrived := a.first[number]
	if !arrived {
		return at, fmt.Errorf("item %d is %w", number, errLost)
	}
	return at, nil
}
