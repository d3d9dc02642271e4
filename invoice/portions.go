package invoice

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/machine"
)

const (
	// firstPortion is how many customers each step of a round begins with, so that it gets somewhere even if it is soon killed.
	firstPortion = 25
	// portionTakes is about how long a portion should take.
	portionTakes = 10 * time.Second
	// savedPerSecond limits how many bytes of progress a round writes.
	savedPerSecond = 100_000
)

// nextPortion returns how many customers follow a portion of some size that began at a time.
func nextPortion(size int, began time.Time) int {
	fit := size * int(portionTakes.Milliseconds()) / int(time.Since(began).Milliseconds()+1)
	return max(1, min(fit, 2*size, customersAtOnce))
}

// drain empties a list of the progress, a portion at a time.
func (r *round) drain(ctx context.Context, queue *[]string, do func(some []string) error) error {
	size := firstPortion
	for len(*queue) > 0 {
		n := min(size, len(*queue))
		began := time.Now()
		if err := do((*queue)[:n:n]); err != nil {
			return err
		}
		size = nextPortion(size, began)
		*queue = (*queue)[n:]
		if err := r.checkpoint(ctx, len(*queue) > 0); err != nil {
			return err
		}
	}
	return nil
}

const checkpointSQL = `, invoices_progress = $4::text::jsonb, allotment = $5`

// checkpoint saves the progress if more portions follow, or if the last save is a while ago. It returns errPaused if
// the time is up. ALL THAT THE PROGRESS HAS PASSED MUST BE STORED, OR BE IN ONE OF ITS LISTS.
func (r *round) checkpoint(ctx context.Context, more bool) error {
	p := &r.saving
	paused := time.Now().After(p.deadline)
	if since := time.Since(p.saved); !paused && (since < p.cost || !more && since < portionTakes) {
		return ctx.Err()
	}
	if err := r.save(ctx); err != nil || !paused {
		return err
	}
	return errPaused
}

func (r *round) save(ctx context.Context) error {
	p := &r.saving
	if err := errors.Join(ctx.Err(), r.spend(ctx)); err != nil {
		return err
	}
	allotment := r.Position.allotment(r.feed, r.now)
	text, err := json.Marshal(&r.progress)
	if err == nil {
		err = p.turn.Save(ctx, checkpointSQL, string(text), allotment)
	}
	p.saved = time.Now()
	p.cost = time.Duration(len(text)/savedPerSecond) * time.Second
	return machine.Wrap("save how far invoices are compared", err)
}

// errPaused ends a round whose time is up. Its progress is saved, and the next one is due at once.
var errPaused = errors.New("the round goes on in the next turn")

// saving is what a round knows about its turn and its saves.
type saving struct {
	turn     turn.Turn
	deadline time.Time
	saved    time.Time
	cost     time.Duration // of that save, by savedPerSecond
	spent    int           // the requests that are deducted
}
