package action

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Shown is an item as a preview has shown it, and where it would go.
type Shown struct {
	machine.Recovery
	From machine.State
}

// ProofLife is how long the items of a preview can be moved: later, the provider may have counted an event that it took
// late.
const ProofLife = time.Hour

// Portion is how many items of an act one transaction moves.
const Portion = 1000

// ErrNoPreview reports that no preview has a token: it is mistyped, or of another database, or more than a day old.
// Test with errors.Is.
var ErrNoPreview = errors.New("there is no preview with this token, so nothing was done: run the preview again")

// ErrAltered is returned for a stored preview that isn't what its token stands for.
var ErrAltered = errors.New("this preview was altered in the database, so nothing more was done: " +
	"find out who writes to weir.previews and weir.proofs, then run the preview again")

// Digests returns a digest of each portion of a preview's items, for TakeShown.
func Digests(items []Shown) (digests []string) {
	items = byID(items)
	for portion := range slices.Chunk(items, Portion) {
		h := sha256.New()
		for _, s := range portion {
			fmt.Fprintf(h, "%d %d %x %q %q %q\n", s.ID, s.Token, s.Identity[:], string(s.From), string(s.To), s.Why)
		}
		digests = append(digests, hex.EncodeToString(h.Sum(nil)))
	}
	return digests
}

// keepPreviewSQL also removes old previews. Those that were confirmed stay, as part of the record.
const keepPreviewSQL = `
WITH items AS (
    DELETE FROM weir.proofs WHERE made_at < now() - $3 * interval '1 second'
), previews AS (
    DELETE FROM weir.previews p
     WHERE p.made_at < now() - interval '1 day'
       AND NOT EXISTS (SELECT FROM weir.acts a WHERE a.token = p.token)
)
INSERT INTO weir.previews (token, shown) VALUES ($1, $2::text::jsonb)
RETURNING made_at`

const keepShownSQL = `
INSERT INTO weir.proofs (preview, item_id, lease_token, identity, from_state, to_state, why)
SELECT $1, * FROM unnest($2::bigint[], $3::bigint[], $4::bytea[], $5::text[], $6::text[], $7::text[])`

// KeepPreview stores what a person is shown, as JSON, and the items that it stands for. It returns the time.
func KeepPreview(ctx context.Context, tx pgx.Tx, token string, summary any, items []Shown) (at time.Time, err error) {
	const step = "save the preview"
	text, err := json.Marshal(summary)
	if err != nil {
		return at, fetch.Wrap(step, err)
	}
	for part := range slices.Chunk(items, 10*Portion) {
		c := columnsOf(part)
		_, err := tx.Exec(ctx, keepShownSQL, token, c.ids, c.tokens, c.identities, c.from, c.to, c.why)
		if err != nil {
			return at, fetch.Wrap(step, err)
		}
	}
	err = tx.QueryRow(ctx, keepPreviewSQL, token, string(text), ProofLife.Seconds()).Scan(&at)
	return at, fetch.Wrap(step, err)
}

// ReadPreview reads what KeepPreview has stored into summary. It returns when that was, and the time now.
//
// Errors: ErrNoPreview.
func ReadPreview(ctx context.Context, db machine.DB, token string, summary any) (at, now time.Time, err error) {
	rows := fetch.Rows(ctx, db, "read the preview",
		`SELECT shown, made_at, clock_timestamp() FROM weir.previews WHERE token = $1`, token)
	if err = rows.One(summary, &at, &now); errors.Is(err, pgx.ErrNoRows) {
		err = ErrNoPreview
	}
	return at, now, err
}

const takeShownSQL = `
DELETE FROM weir.proofs
 WHERE preview = $1
   AND item_id = ANY (ARRAY(SELECT item_id FROM weir.proofs WHERE preview = $1 ORDER BY item_id LIMIT $2))
   AND made_at >= clock_timestamp() - $3 * interval '1 second'
RETURNING item_id, lease_token, identity, from_state, to_state, why`

// lockShownSQL also has the state of the items that were finished and packed since.
const lockShownSQL = `
WITH locked AS MATERIALIZED (
    SELECT d.id, CASE WHEN o.identity <> s.identity THEN 'another item'
                      WHEN d.abandoned_at IS NOT NULL THEN 'abandoned'
                      WHEN d.state <> s.state THEN d.state
                      WHEN d.lease_token <> s.token THEN d.state || ' again'
                      ELSE '' END
      FROM unnest($1::bigint[], $2::bigint[], $3::bytea[], $4::text[]) AS s (id, token, identity, state)
      JOIN weir.deliveries d ON d.id = ANY (ARRAY[s.id])
      JOIN weir.outbox o ON o.id = ANY (ARRAY[s.id])
     ORDER BY d.id
       FOR UPDATE OF d
)
TABLE locked
 UNION ALL
SELECT id, state FROM weir.packed(ARRAY(SELECT unnest($1::bigint[]) EXCEPT SELECT id FROM locked))`

// TakeShown takes the next portion out of a preview, and locks its items until tx ends. It returns those that are still
// as they were shown, and the others. It returns nothing at the end, and after ProofLife.
//
// Errors: ErrAltered, if the portion has none of the digests.
func TakeShown(ctx context.Context, tx pgx.Tx, token string, digests []string) (same []machine.Recovery, left []LeftItem, err error) {
	shown, err := takePortion(ctx, tx, token, digests)
	if err != nil {
		return nil, nil, err
	}
	return lockShown(ctx, tx, shown)
}

// takePortion removes and returns the next portion of a preview's items.
func takePortion(ctx context.Context, tx pgx.Tx, token string, digests []string) ([]Shown, error) {
	rows := fetch.Rows(ctx, tx, "read the preview's items", takeShownSQL, token, Portion, ProofLife.Seconds())
	shown, err := fetch.Fields(rows, func(s *Shown) []any {
		return []any{&s.ID, &s.Token, (*fetch.Digest)(&s.Identity), &s.From, &s.To, &s.Why}
	})
	if err != nil {
		return nil, err
	}
	for _, digest := range Digests(shown) {
		if !slices.Contains(digests, digest) {
			return nil, ErrAltered
		}
	}
	return shown, nil
}

// lockShown locks items, and returns those that are still as they were shown, and the others.
func lockShown(ctx context.Context, tx machine.DB, shown []Shown) (same []machine.Recovery, left []LeftItem, err error) {
	shown = byID(shown)
	c := columnsOf(shown)
	locked, err := fetch.Structs[LeftItem](ctx, tx, "lock the preview's items", lockShownSQL, c.ids, c.tokens, c.identities, c.from)
	if err != nil {
		return nil, nil, err
	}
	changes := map[int64]string{}
	for _, row := range locked {
		changes[row.ID] = row.Now
	}
	for _, s := range shown {
		switch now, there := changes[s.ID]; {
		case !there:
			left = append(left, LeftItem{s.ID, "removed"})
		case now != "":
			left = append(left, LeftItem{s.ID, now})
		default:
			same = append(same, s.Recovery)
		}
	}
	return same, left, nil
}

// LeftItem is an item that an act left alone, since it had changed after the preview, or the database refused.
type LeftItem struct {
	ID  int64  `json:"id"`
	Now string `json:"now"` // what the act found instead, such as pending, abandoned or removed
}

// byID returns a copy of items in the order in which all statements lock them.
func byID(items []Shown) []Shown {
	return slices.SortedFunc(slices.Values(items), func(a, b Shown) int { return cmp.Compare(a.ID, b.ID) })
}

// shownColumns has items as the arrays that the statements unnest.
type shownColumns struct {
	ids, tokens   []int64
	identities    [][]byte
	from, to, why []string
}

func columnsOf(items []Shown) (c shownColumns) {
	for _, s := range items {
		c.ids = append(c.ids, s.ID)
		c.tokens = append(c.tokens, s.Token)
		c.identities = append(c.identities, s.Identity[:])
		c.from = append(c.from, string(s.From))
		c.to = append(c.to, string(s.To))
		c.why = append(c.why, s.Why)
	}
	return c
}
