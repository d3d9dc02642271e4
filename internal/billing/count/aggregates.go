package count

import (
	"context"
	"regexp"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/machine"
)

// Aggregates finds the aggregate of a window's item in weir.meters. The configuration can't tell: a window keeps the aggregate of its
// time, and another relay may have counted it.
type Aggregates struct {
	DB machine.DB

	mu    sync.Mutex
	known map[string]string // by the part of a subject_ref that names meter and time
}

// itemWindowRef matches the beginning of the subject_ref of a window's item: source, meter, and the window's start.
var itemWindowRef = regexp.MustCompile(`^[a-z0-9_]+?/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/`)

const aggregateAtSQL = `
SELECT coalesce((SELECT aggregate FROM weir.meters WHERE meter = $1 AND valid_from <= $2 ORDER BY valid_from DESC LIMIT 1), '')`

// maxAggregates limits what Aggregates keeps in memory.
const maxAggregates = 1 << 16

// Aggregate returns the aggregate of the window whose item has the subject_ref, or "" if it can't tell.
func (w *Aggregates) Aggregate(ctx context.Context, subjectRef string) (string, error) {
	parts := itemWindowRef.FindStringSubmatch(subjectRef)
	if parts == nil {
		return "", nil
	}
	w.mu.Lock() // also during the query: the connections are for the lanes
	defer w.mu.Unlock()
	aggregate, ok := w.known[parts[0]]
	if ok {
		return aggregate, nil
	}
	from, err := time.Parse(time.RFC3339, parts[2])
	if err != nil {
		return "", nil // no window begins then
	}
	aggregate, err = fetch.Value[string](ctx, w.DB, "read weir.meters", aggregateAtSQL, parts[1], from)
	// The role of a relay that counts no usage need not read weir.meters.
	if err != nil && !pgerr.Missing(err) {
		return "", err
	}
	if w.known == nil || len(w.known) >= maxAggregates {
		w.known = map[string]string{}
	}
	w.known[parts[0]] = aggregate
	return aggregate, nil
}
