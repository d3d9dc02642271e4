package migrations

import (
	"context"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Down reverts the newest migration of the database at url, as [DownTo] does.
func Down(ctx context.Context, url string) error { return DownTo(ctx, url, Previous) }

// Previous stands for the version before a database's newest migration.
const Previous = -1

// ErrIrreversible is in the error of a rollback to a schema that is older than that of release 0.11.0.
var ErrIrreversible = fmt.Errorf("the migrations up to %d can't be undone", lastWithoutRoutes)

// DownTo reverts the migrations after version, the newest first. The data of their tables is lost.
//
// It returns [ErrIrreversible] for a version below 118, and [ErrRelaysRun] while a relay runs. It also refuses while an
// item that has gone to Stripe's stream may be sent again. It first unpacks all packed items.
func DownTo(ctx context.Context, url string, version int64) error {
	return with(ctx, url, Options{}.withDefaults(), func(s session) error {
		undone, err := toUndo(ctx, s, version)
		if len(undone) == 0 {
			return err
		}
		version = undone[len(undone)-1].Version - 1 // a retry must not begin from another version
		for _, m := range undone {
			if err := undo(ctx, s, m.Version); err != nil {
				return err
			}
		}
		return nil
	})
}

// toUndo returns the applied migrations after version, the newest first.
func toUndo(ctx context.Context, s session, version int64) (undone []*goose.Source, _ error) {
	var newest int64
	ever, err := migrated(ctx, s)
	if ever {
		newest, err = fetch.Value[int64](ctx, s, "read the schema's version", `SELECT coalesce(max(version_id), 0) FROM `+versions)
	}
	if err == nil && version > newest {
		err = fmt.Errorf("the schema has version %d, so it can't go back to %d: weir migrate status lists the versions", newest, version)
	}
	if newest == 0 || err != nil {
		return nil, err
	}
	if version == Previous {
		version = newest - 1
	}
	if version < lastWithoutRoutes {
		return nil, fmt.Errorf("%w: weir would forget what it has billed. The oldest release to roll back to is 0.11.0, "+
			"with --to %d. To remove weir, run weir migrate remove", ErrIrreversible, lastWithoutRoutes)
	}
	if newest > Latest() {
		return nil, fmt.Errorf("the schema has version %d, which this program doesn't know: use the release that applied it", newest)
	}
	for _, m := range slices.Backward(s.goose.ListSources()) {
		if m.Version > version && m.Version <= newest {
			undone = append(undone, m)
		}
	}
	return undone, nil
}

// undo reverts one migration. Each step checks again, since a relay may start between two.
func undo(ctx context.Context, s session, number int64) error {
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
	if _, err := s.goose.DownTo(ctx, number-1); err != nil {
		return err
	}
	return undefault(ctx, s, known) // reverting may create objects again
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

// Rollback is what DownTo would do.
type Rollback struct {
	Migrations []Version `json:"migrations"`        // the newest first
	Deletes    []string  `json:"deletes,omitempty"` // their tables that have rows
	Unpacks    int64     `json:"unpacks"`           // the number of packed items
}

var dropsTable = regexp.MustCompile(`(?m)^DROP TABLE (?:IF EXISTS )?(weir\.\w+);`)

// PreviewDown returns what DownTo would do, or the error with which it would refuse the version. It writes nothing.
func PreviewDown(ctx context.Context, url string, version int64) (r Rollback, err error) {
	r.Migrations = []Version{}
	err = with(ctx, url, nil, func(s session) error {
		undone, err := toUndo(ctx, s, version)
		if len(undone) == 0 {
			return err
		}
		for _, m := range undone {
			r.Migrations = append(r.Migrations, Version{Number: m.Version, Name: name(m.Path), Applied: true})
			filled, err := filledTables(ctx, s, m.Path)
			if err != nil {
				return err
			}
			r.Deletes = append(r.Deletes, filled...)
		}
		r.Unpacks, err = countIn(ctx, s, "weir.packs", `SELECT coalesce(sum(items), 0) FROM weir.packs`)
		return err
	})
	return r, err
}

// filledTables returns the tables with rows that reverting a migration's file would drop.
func filledTables(ctx context.Context, db Queryer, file string) (filled []string, _ error) {
	text, err := fs.ReadFile(history(), file)
	if err != nil {
		return nil, err
	}
	_, down, _ := strings.Cut(string(text), "-- +goose Down")
	for _, drop := range dropsTable.FindAllStringSubmatch(down, -1) {
		table := drop[1]
		if strings.HasPrefix(table, "weir.pack") { // unpacking has left them no item
			continue
		}
		rows, err := countIn(ctx, db, table, `SELECT count(*) FROM (SELECT FROM `+table+` LIMIT 1) first`)
		if err != nil {
			return nil, err
		}
		if rows > 0 {
			filled = append(filled, table)
		}
	}
	return filled, nil
}

// countIn returns the number that a query finds in a table, or 0 if there is no such table.
func countIn(ctx context.Context, db Queryer, table, sql string) (int64, error) {
	step := "read " + table
	if exists, err := fetch.Value[bool](ctx, db, step, `SELECT to_regclass($1) IS NOT NULL`, table); !exists || err != nil {
		return 0, err
	}
	return fetch.Value[int64](ctx, db, step, sql)
}
