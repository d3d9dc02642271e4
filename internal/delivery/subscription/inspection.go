package subscription

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

const (
	// mostInspectedPages limits how long a step delays a move.
	mostInspectedPages = 16384
	// After a draft was seen, every move searches for this long.
	pauseAfterDraft = time.Hour
)

// inspection reads a whole outbox table to make sure that it has no draft: a row that is neither pending nor marked. It
// takes a step before each search, in proportion to that search's cost, so a short snapshot has no large table read.
//
// A SEARCH MUST FOLLOW THE LAST STEP. It finds the drafts that became pending before the inspection reached them.
type inspection struct {
	log *slog.Logger

	settings string // the first word of a fingerprint
	nextPage int64
	passed   bool
	draftAt  time.Time
}

// isFor reports whether the inspection began with the table and the settings of a fingerprint.
func (i *inspection) isFor(fingerprint string) bool {
	return strings.HasPrefix(fingerprint, i.settings+" ")
}

func (i *inspection) restart(fingerprint string) {
	i.settings, _, _ = strings.Cut(fingerprint, " ")
	i.nextPage = 0
	i.passed = false
}

func (i *inspection) failed() bool { return time.Since(i.draftAt) < pauseAfterDraft }

func (i *inspection) foundDraft() {
	if !i.failed() {
		i.log.Info("the table has a row that is neither pending nor marked as sent, and may become pending later. To keep "+
			"the order, weir uses a slower search for pending rows, which also reads dead rows",
			"hint", "if rows are sent slowly, mark or delete the rows that will never be sent; weir checks again in an hour")
	}
	i.draftAt = time.Now()
}

// step reads the next pages. wastedPages is the cost of a search.
func (i *inspection) step(ctx context.Context, db DB, subscription string, wastedPages int64) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	const sql = `SELECT has_draft, next_page, finished FROM weir.find_draft($1, $2, $3)`
	var hasDraft, finished bool
	var next int64
	err := queryRow(ctx, db, []any{&hasDraft, &next, &finished}, sql, subscription, i.nextPage, min(2*wastedPages, mostInspectedPages))
	switch {
	case err != nil:
		return fmt.Errorf("look for rows that are neither pending nor marked: %w", err)
	case hasDraft:
		i.foundDraft()
	default:
		i.nextPage = next
		i.passed = finished
	}
	return nil
}
