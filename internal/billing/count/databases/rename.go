package databases

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
)

// Rename gives a database a name of its own, if another one has the same.
type Rename struct {
	Database Listed
	All      []Listed // in the order of the configuration
	// CopiedAt is when the database was cloned: it gives up all that it has from before. Zero: it never was a copy, and
	// keeps everything.
	CopiedAt time.Time

	Twin string // Plan sets the others
	Name string
}

// Renamed is what a Rename changes.
type Renamed struct {
	Twin string `json:"twin"` // the label of the database that keeps the name
	Name string `json:"name"` // the new one
	// Of a clone: how many windows and items it gives up, and how many of its own rows it counts again.
	Windows int64 `json:"windows"`
	Items   int64 `json:"items"`
	Rows    int64 `json:"rows"`
	// Sent is how many items of windows the clone may have billed under its original's identifiers.
	Sent int64 `json:"sent"`
	// Lost are the items of separate databases that weren't billed, since the other had sent their identifiers.
	Lost []Lost `json:"lost"`
}

// Lost is an item whose identifier the provider had from another database.
type Lost struct {
	Database  string `json:"database"`
	Item      int64  `json:"item"`
	TenantKey string `json:"tenant_key"`
	Payload   string `json:"payload"`
}

// Plan returns what the rename would change, or why it can't be done. It writes nothing.
func (r *Rename) Plan(ctx context.Context) (p Renamed, err error) {
	mine, err := ReadName(ctx, r.Database.DB)
	if err != nil {
		return p, err
	}
	var twins, renamed []Listed // renamed: those that have had this name
	var failed []error
	for _, d := range r.All {
		if d.Label == r.Database.Label {
			continue
		}
		its, err := ReadName(ctx, d.DB)
		switch {
		case err != nil && !r.CopiedAt.IsZero() && d.Label == mine.CheckedAs:
			return p, fmt.Errorf("the original, %s, must be reachable: %w", d.Label, err)
		case err != nil:
			failed = append(failed, fmt.Errorf("database %s: %w", d.Label, err))
		case its.Server == mine.Server:
			return p, fmt.Errorf("%s and %s are the same database: list it only once under databases", r.Database.Label, d.Label)
		case mine.Name != nil && its.Name != nil && *its.Name == newName(*mine.Name, d.Label):
			renamed = append(renamed, d)
		case !its.Same(mine):
		case !r.CopiedAt.IsZero() && mine.CheckedAs == r.Database.Label && its.CheckedAs == mine.CheckedAs:
			return p, errOriginal(d.Label)
		case r.CopiedAt.IsZero() && (*mine.Name != "" || mine.CheckedAs != "" && its.CheckedAs == mine.CheckedAs):
			return p, fmt.Errorf("this database and %s aren't separate, since one is a clone of the other: run the "+
				"command for the clone, with --copied-at", d.Label)
		default:
			twins = append(twins, d)
		}
	}
	if len(twins) == 0 {
		return p, errors.Join(append(failed, errors.New("none of the databases that weir can read has the same name as "+
			"this one, so there is nothing to rename"))...)
	}
	r.Twin, r.Name = twins[0].Label, newName(*mine.Name, r.Database.Label)
	p = Renamed{Twin: r.Twin, Name: r.Name, Lost: []Lost{}}
	if !r.CopiedAt.IsZero() {
		if !slices.ContainsFunc(twins, func(d Listed) bool { return d.Label == mine.CheckedAs }) { // else its label says that it is the clone
			err = checkClone(ctx, r.Database, twins)
		}
		if err == nil {
			err = r.inherited(ctx, &p)
		}
		if err == nil {
			err = checkTime(ctx, r.Database, r.CopiedAt, append(twins, renamed...))
		}
		return p, err
	}
	for _, twin := range twins {
		lost, err := collisions(ctx, r.Database, twin)
		if err != nil {
			return p, err
		}
		p.Lost = append(p.Lost, lost...)
	}
	return p, nil
}

// newName is the same each time, since a failover may lose the rename.
func newName(old, label string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(old+"/"+label)))
}

// sent is an item of a window.
type sent struct {
	Identity  []byte
	ID        int64
	TenantKey string
	Payload   string
	At        time.Time // when the provider took it; far ahead if it hasn't
}

const sentColumnsSQL = `d.id, d.tenant_key, d.payload::text,
       CASE WHEN d.accepted_at IS NULL THEN '3000-01-01Z' WHEN ` + lostcommits.RepeatedSQL + ` THEN d.accepted_at + interval '1 hour' ELSE d.accepted_at END`

const allSentSQL = `
SELECT decode(substr(d.identifier, 6), 'hex'), ` + sentColumnsSQL + `
  FROM weir.items d
 WHERE d.subject_kind = '` + store.Kind + `'
 ORDER BY d.id`

const sentByIdentitySQL = `
SELECT d.identity, ` + sentColumnsSQL + `
  FROM weir.items_by_identity($1) d
 ORDER BY d.id`

// collisions returns the later item of each identity that both databases have. Two servers' clocks may differ, so one
// that the provider has called a duplicate counts as an hour later.
func collisions(ctx context.Context, d, other Listed) (lost []Lost, err error) {
	ours := map[string]sent{}
	var identities [][]byte
	comparePage := func() error {
		both, err := fetch.Structs[sent](ctx, other.DB, "read the items of "+other.Label, sentByIdentitySQL, identities)
		for _, item := range both {
			label := other.Label
			if mine := ours[string(item.Identity)]; !mine.At.Before(item.At) {
				item, label = mine, d.Label
			}
			lost = append(lost, Lost{label, item.ID, item.TenantKey, item.Payload})
		}
		clear(ours)
		identities = nil
		return err
	}
	var item sent
	rows := fetch.Rows(ctx, d.DB, "read the items of "+d.Label, allSentSQL)
	err = rows.Each([]any{&item.Identity, &item.ID, &item.TenantKey, &item.Payload, &item.At}, func() error {
		ours[string(item.Identity)] = item
		identities = append(identities, item.Identity)
		if len(identities) < 10000 {
			return nil
		}
		return comparePage()
	})
	if err == nil {
		err = comparePage()
	}
	return lost, err
}

const inheritedSQL = `
SELECT (SELECT count(*) FROM weir.windows),
       count(*), count(*) FILTER (WHERE inserted_at >= $1 AND attempts > 0),
       EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND rows > 0 AND newest > $1 AND NOT starts_with(name, 'copied_')),
       $1 > now()
  FROM weir.items
 WHERE inserted_at < $1 OR subject_kind = '` + store.Kind + `'`

const ownerSQL = `SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = 'weir.outbox'::regclass`

// own returns the condition for the rows that were written in the clone. An attached table doesn't say when a row was.
func (r *Rename) own(source string) string {
	column := "at"
	if source == store.Own {
		column = "inserted_at"
	}
	return column + " >= '" + r.CopiedAt.UTC().Format(time.RFC3339Nano) + "'"
}

func (r *Rename) inherited(ctx context.Context, p *Renamed) error {
	var owner, trimmed, future bool
	if err := r.Database.DB.QueryRow(ctx, ownerSQL).Scan(&owner); err != nil || !owner {
		return cmp.Or(err, errors.New("only the role that owns weir's schema may remove the usage that a clone has "+
			"copied from its original: connect as that role"))
	}
	if err := r.Database.DB.QueryRow(ctx, inheritedSQL, r.CopiedAt).Scan(&p.Windows, &p.Items, &p.Sent, &trimmed, &future); err != nil {
		return fmt.Errorf("read what the clone has inherited: %w", err)
	}
	switch {
	case future:
		return errors.New("--copied-at is in the future: give the time at which the database was cloned")
	case trimmed:
		return errors.New("weir has already removed rows of usage from after --copied-at, so it can't count them again. " +
			"Give a later time, and bill by hand only what the provider lacks of the removed usage")
	}
	sources, err := store.ReadSources(ctx, r.Database.DB)
	for _, source := range sources {
		var n int64
		if err == nil {
			err = r.Database.DB.QueryRow(ctx, `SELECT count(*) FROM `+store.Relation(source)+` WHERE `+r.own(source)).Scan(&n)
		}
		p.Rows += n
	}
	return fetch.Wrap("read the clone's own rows", err)
}

// Prepare has a clone count the rows that it has inherited uncounted, so that Do can give them up with the others.
func (r *Rename) Prepare(ctx context.Context) error {
	if r.CopiedAt.IsZero() {
		return nil
	}
	_ = Check(ctx, r.All, time.Minute) // holds its windows; Do removes any items that they make all the same
	sources, err := store.ReadSources(ctx, r.Database.DB)
	for _, source := range sources {
		c := pass.Cutter{DB: r.Database.DB, Source: source, Label: r.Database.Label}
		if err == nil {
			err = wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
				done, err := c.Cut(ctx)
				switch {
				case errors.Is(err, store.ErrBusy):
					return false, nil
				case done.Failure != "":
					err = errors.New(done.Failure)
				}
				return !done.More, err
			})
		}
	}
	return fetch.Wrap("count the inherited rows", err)
}

const renameSQL = `UPDATE weir.cursors SET database_name = $1, checked_as = $2, twin = NULL WHERE source = 'usage' AND database_name <> $1`

// keepSQL gives the name to the windows that have sent nothing. The others keep their identities, and go on at revisions
// that the other database's windows won't reach. Providers refuse the usage of older ones.
const keepSQL = `
UPDATE weir.windows w
   SET origin = CASE WHEN revision = 0 THEN $1 ELSE origin END,
       destination = CASE WHEN revision > 0 THEN (SELECT address FROM weir.address(w)) ELSE destination END,
       revision = revision + CASE WHEN revision > 0 THEN $2 ELSE 0 END,
       next_at = CASE WHEN held IS NOT NULL THEN now() ELSE next_at END
 WHERE next_at IS NOT NULL OR to_at > now() - interval '36 days'`

// recountedSQL takes the rows that are counted again out of weir.past_windows.
const recountedSQL = `
UPDATE weir.past_windows p
   SET rows = p.rows - w.rows, value = p.value - w.value
  FROM (SELECT source, meter, sum(rows) AS rows, sum(value) AS value
          FROM (SELECT source, meter, rows, value FROM weir.windows
                 UNION ALL
                SELECT source, meter, rows, value FROM weir.strays
                 UNION ALL
                SELECT source, meter, 1, value FROM weir.large_events) w
         GROUP BY 1, 2) w
 WHERE (p.source, p.meter) = (w.source, w.meter)`

// stopPackingSQL keeps items from moving into a pack that shedSQL doesn't see.
const stopPackingSQL = `SELECT pg_advisory_xact_lock(hashtextextended('weir.packs', 0))`

var shedSQL = statement("shed", store.Variables{"copied": "$1::timestamptz"})

// Do renames the database in tx, after Plan and Prepare. Counting waits until tx ends. For a clone, the role must own the
// schema.
func (r *Rename) Do(ctx context.Context, tx pgx.Tx) error {
	if err := store.Interrupt(ctx, tx, r.Database.Label); err != nil {
		return err
	}
	tag, err := tx.Exec(ctx, renameSQL, r.Name, r.Database.Label)
	if err != nil || tag.RowsAffected() == 0 { // somebody else was first
		return fetch.Wrap("rename the database", err)
	}
	if r.CopiedAt.IsZero() {
		leap := 10000 * (1 + slices.IndexFunc(r.All, func(d Listed) bool { return d.Label == r.Database.Label }))
		_, err := tx.Exec(ctx, keepSQL, r.Name, leap)
		return fetch.Wrap("rename the windows", err)
	}
	if _, err := tx.Exec(ctx, stopPackingSQL); err != nil {
		return fmt.Errorf("wait until relays have stopped packing old items: %w", err)
	}
	if _, err := tx.Exec(ctx, shedSQL, r.CopiedAt); err != nil {
		return fmt.Errorf("remove what the clone has inherited: %w", err)
	}
	sources, err := store.ReadSources(ctx, tx)
	if err != nil {
		return err
	}
	for _, source := range sources {
		if err := pass.FoldAgain(ctx, tx, source, r.own(source)); err != nil {
			return fmt.Errorf("count the clone's own rows of %s: %w", store.Relation(source), err)
		}
	}
	_, err = tx.Exec(ctx, recountedSQL)
	return fetch.Wrap("count the clone's own rows", err)
}
