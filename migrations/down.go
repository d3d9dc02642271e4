package migrations

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Down reverts the newest migration of the database at url. The data of its tables is lost.
//
// It reverts one that is newer than release 0.11.0 only while no relay runs, or else returns [ErrRelaysRun], and only if
// no item that has gone to Stripe's stream may be sent again. It first unpacks all packed items.
func Down(ctx context.Context, url string) error {
	return with(ctx, url, Options{}.withDefaults(), func(s session) error {
		if ever, err := migrated(ctx, s); !ever {
			return err
		}
		if _, err := s.db.ExecContext(ctx, refuseDowngradeSQL); err != nil {
			return err
		}
		if err := refuseStreamed(ctx, s); err != nil {
			return err
		}
		if err := unpackAll(ctx, s); err != nil {
			return err
		}
		var known string
		if err := s.QueryRow(ctx, objectsSQL).Scan(&known); err != nil {
			return err
		}
		_, err := s.goose.Down(ctx)
		if errors.Is(err, goose.ErrNoNextVersion) {
			return nil
		}
		if err != nil {
			return err
		}
		return undefault(ctx, s, known) // reverting may create objects again
	})
}

const storesRoutesSQL = `
SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('weir.deliveries') AND attname = 'streamed')`

// streamedSQL counts the items that Stripe may have from its stream, and that a relay or a person may send again.
const streamedSQL = `
SELECT count(*), coalesce(min(id), 0)
  FROM weir.deliveries
 WHERE streamed
   AND first_attempt_at IS NOT NULL
   AND (open OR attention AND state <> 'rejected')`

// refuseStreamed returns an error if an earlier release could repeat a streamed item as a single call. Each step of a
// rollback asks, since only relays settle such an item, and they need all migrations.
func refuseStreamed(ctx context.Context, db Queryer) error {
	const step = "look for streamed items"
	if stores, err := fetch.Value[bool](ctx, db, step, storesRoutesSQL); !stores || err != nil {
		return err
	}
	var items, first int64
	if err := fetch.Rows(ctx, db, step, streamedSQL).One(&items, &first); items == 0 || err != nil {
		return err
	}
	return fmt.Errorf("release 0.11.0 could bill items twice that have gone to Stripe's stream and aren't settled "+
		"(%d, such as item %d): run this release's relays with stream: false until they have sent those, decide the ones "+
		"that weir queue lists, stop the relays, and try again", items, first)
}

// unpackSQL unpacks the first few packs behind an id. It returns the last one's id, or 0 if there were none.
const unpackSQL = `
WITH next AS MATERIALIZED (SELECT id FROM weir.packs WHERE id > $1 ORDER BY id LIMIT 10)
SELECT coalesce((SELECT max(id) FROM next), 0),
       weir.unpack(ARRAY(SELECT identity FROM weir.packed_items WHERE pack = ANY (ARRAY(TABLE next))))`

// unpackAll puts packed items back, since no earlier release knows them. The first step of a rollback does that: the steps
// before the one that drops weir.packs let in earlier relays.
func unpackAll(ctx context.Context, db Queryer) error {
	const step = "unpack items"
	if packs, err := fetch.Value[bool](ctx, db, step, `SELECT to_regclass('weir.packs') IS NOT NULL`); !packs || err != nil {
		return err
	}
	for after, more := int64(0), true; more; more = after > 0 {
		if err := fetch.Rows(ctx, db, step, unpackSQL, after).One(&after, new(int64)); err != nil {
			return err
		}
	}
	_, err := fetch.Values[string](ctx, db, step, forgetPositionSQL)
	return err
}

// forgetPositionSQL makes the next relay begin with a new slot: an earlier release can't read what packing has announced.
const forgetPositionSQL = `DELETE FROM weir.checkpoints WHERE EXISTS (SELECT FROM weir.packed_identities) RETURNING slot`

var dropsTables = regexp.MustCompile(`(?m)^DROP TABLE (?:IF EXISTS )?(weir\.[^;]+);`)

// Deletes returns the tables with rows that reverting a migration would drop.
func Deletes(ctx context.Context, url string, number int64) (filled []string, err error) {
	err = with(ctx, url, nil, func(s session) error {
		for _, file := range s.goose.ListSources() {
			if file.Version != number {
				continue
			}
			text, err := fs.ReadFile(history(), file.Path)
			if err != nil {
				return err
			}
			_, down, _ := strings.Cut(string(text), "-- +goose Down")
			for _, drop := range dropsTables.FindAllStringSubmatch(down, -1) {
				for table := range strings.SplitSeq(drop[1], ", ") {
					var has bool
					if err = s.QueryRow(ctx, `SELECT pg_catalog.to_regclass($1) IS NOT NULL`, table).Scan(&has); err == nil && has {
						err = s.QueryRow(ctx, `SELECT EXISTS (SELECT FROM `+table+`)`).Scan(&has)
					}
					if err != nil {
						return err
					}
					if has {
						filled = append(filled, table)
					}
				}
			}
		}
		return nil
	})
	return filled, err
}
